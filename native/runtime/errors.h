// An error as data, for the runtime's files, and for the programs and the addon that share some of them.
#pragma once
#ifdef __cplusplus
extern "C" {
#endif

// As it travels from the child to the parent and on to the caller: plain bytes, no pointers.
struct err {
  int code;        // errno
  char stage[16];  // one of the stages listed in docs/internals/shim-protocol.md
  char call[24];   // system call or library operation
  char path[256];  // what it was tried on
  char msg[400];   // one sentence
};

extern const char *err_stage;
#define STAGE(name) (err_stage = (name))

// Fills *e and returns -1, so that `return fail(...)` reads as one step. eno 0 means errno.
int fail(struct err *e, int eno, const char *call, const char *path, const char *fmt, ...)
    __attribute__((format(printf, 5, 6)));
const char *errno_name(int eno);
#ifdef __cplusplus
}
#endif
