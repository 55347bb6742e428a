/* Takes the exclusive lock of the lockspace `lab`, and says ten times a second that it uses it. */
#include <stdint.h>
#include <stdio.h>
#include <sys/types.h>
#include <unistd.h>

#include <libdlm.h>

int main(void) {
    setlinebuf(stdout);
    dlm_lshandle_t lockspace = dlm_create_lockspace("lab", 0600);
    if (!lockspace) {
        perror("cannot join the lockspace");
        return 1;
    }
    puts("waits 1");
    struct dlm_lksb status = {0};
    if (dlm_ls_lock_wait(lockspace, LKM_EXMODE, &status, 0, "disk", 4, 0, NULL, NULL, NULL) || status.sb_status) {
        perror("cannot take the lock");
        return 1;
    }
    for (unsigned long count = 1;; count++) {
        printf("uses %lu\n", count);
        usleep(100000);
    }
}
