// Makes the keys of Rust's hash maps the same in every run, and with them the order of iteration and Tokio's choices in
// `select!`. The standard library calls `getrandom` through a weak symbol, and only it asks for insecure bytes.

#include <string.h>
#include <sys/random.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t getrandom(void *buffer, size_t length, unsigned int flags) {
    if (flags != GRND_INSECURE) {
        return syscall(SYS_getrandom, buffer, length, flags);
    }
    memset(buffer, 0x5a, length);
    return (ssize_t)length;
}
