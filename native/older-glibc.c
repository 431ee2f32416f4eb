// The addon is built with the C library of today and loaded with that of any supported system, from glibc 2.31 on. What it
// would take from a younger one stands here instead, in words of the older. test/native/linking.test.ts finds what is missing.
#include <fcntl.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#ifdef __x86_64__
#define FIRST "GLIBC_2.2.5"
#elif defined(__aarch64__)
#define FIRST "GLIBC_2.17"
#else
#error "which version has the symbols that glibc always had on this architecture?"
#endif
#define AS_EVER(name) __asm__(".symver first_" #name "," #name "@" FIRST)

// 2.34 took them over from libpthread, which Node has loaded where there still is one.
AS_EVER(pthread_create);
AS_EVER(pthread_join);
AS_EVER(pthread_detach);
int first_pthread_create(pthread_t *thread, const pthread_attr_t *attr, void *(*start)(void *), void *arg);
int first_pthread_join(pthread_t thread, void **result);
int first_pthread_detach(pthread_t thread);
int pthread_create(pthread_t *thread, const pthread_attr_t *attr, void *(*start)(void *), void *arg) {
  return first_pthread_create(thread, attr, start, arg);
}
int pthread_join(pthread_t thread, void **result) { return first_pthread_join(thread, result); }
int pthread_detach(pthread_t thread) { return first_pthread_detach(thread); }

// 2.33: a function; before, an inline one in the headers.
int stat(const char *path, struct stat *out) { return (int)syscall(SYS_newfstatat, AT_FDCWD, path, out, 0); }
int fstat(int fd, struct stat *out) { return (int)syscall(SYS_newfstatat, fd, "", out, AT_EMPTY_PATH); }

// 2.32: whether counters may do without atomic operations. A daemon's may not.
char __libc_single_threaded = 0;

// 2.38: readers of numbers that know C23's 0b prefix, in which whatever is compiled there is turned to.
AS_EVER(strtol);
AS_EVER(strtoul);
AS_EVER(strtoll);
AS_EVER(strtoull);
AS_EVER(vsscanf);
AS_EVER(vfscanf);
long first_strtol(const char *s, char **end, int base);
unsigned long first_strtoul(const char *s, char **end, int base);
long long first_strtoll(const char *s, char **end, int base);
unsigned long long first_strtoull(const char *s, char **end, int base);
int first_vsscanf(const char *s, const char *format, va_list values);
int first_vfscanf(FILE *file, const char *format, va_list values);
long __isoc23_strtol(const char *s, char **end, int base) { return first_strtol(s, end, base); }
unsigned long __isoc23_strtoul(const char *s, char **end, int base) { return first_strtoul(s, end, base); }
long long __isoc23_strtoll(const char *s, char **end, int base) { return first_strtoll(s, end, base); }
unsigned long long __isoc23_strtoull(const char *s, char **end, int base) { return first_strtoull(s, end, base); }
uintmax_t __isoc23_strtoumax(const char *s, char **end, int base) { return first_strtoull(s, end, base); }
int __isoc23_sscanf(const char *s, const char *format, ...) {
  va_list values;
  va_start(values, format);
  int n = first_vsscanf(s, format, values);
  va_end(values);
  return n;
}
int __isoc23_fscanf(FILE *file, const char *format, ...) {
  va_list values;
  va_start(values, format);
  int n = first_vfscanf(file, format, values);
  va_end(values);
  return n;
}
