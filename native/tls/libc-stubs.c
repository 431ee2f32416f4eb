// A static program must not dlopen the host's C library. These stubs (linker --wrap) fail the calls that would: OpenSSL
// needs neither modules nor name resolution here.
#include <netdb.h>
#include <stddef.h>

void *__wrap_dlopen(const char *file, int mode);
void *__wrap_dlopen(const char *file, int mode) { return (void)file, (void)mode, NULL; }

int __wrap_getaddrinfo(const char *node, const char *service, const struct addrinfo *hints, struct addrinfo **result);
int __wrap_getaddrinfo(const char *node, const char *service, const struct addrinfo *hints, struct addrinfo **result) {
  return (void)node, (void)service, (void)hints, (void)result, EAI_FAIL;
}

struct hostent *__wrap_gethostbyname(const char *name);
struct hostent *__wrap_gethostbyname(const char *name) { return (void)name, NULL; }
