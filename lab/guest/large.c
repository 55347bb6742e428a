/* Maps a little memory so often that the kernel needs seconds to unmap it, and then creates a file.
 *
 *   large TIMES READY
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#define BYTES (1 << 28)

int main(int count, char **words) {
    int memory = memfd_create("large", 0);
    if (count != 3 || fallocate(memory, 0, 0, BYTES))
        return 1;
    for (int left = atoi(words[1]); left > 0; left--)
        if (mmap(NULL, BYTES, PROT_READ, MAP_SHARED | MAP_POPULATE, memory, 0) == MAP_FAILED)
            return 1;
    close(creat(words[2], 0644));
    return pause();
}
