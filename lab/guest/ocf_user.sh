#!/bin/sh
# ocf:lab:User, in the virtual machines of the suite `clusters`: while it runs, it says that it uses the lock, as dlm_lock.c does.
file=/run/user.pid
case $1 in
meta-data) echo '<resource-agent name="User"><version>1.0</version><parameters/><actions/></resource-agent>' ;;
start)
    setsid sh -c 'while echo "uses 1"; do sleep 0.2; done' </dev/null >/dev/ttyS2 2>&1 &
    echo $! >$file
    ;;
stop) [ ! -e $file ] || { kill -KILL "$(cat $file)" && rm $file; } ;;
monitor) [ -e $file ] || exit 7 ;;
*) exit 3 ;;
esac
