#pragma once
#include "json.h"

// Runs the hooks of one kind in order, each with the state on stdin, until one fails. All poststop hooks run, and the
// first failure is reported.
int hooks_run(const struct json *config, const char *kind, const char *state, struct err *e);
bool hooks_any(const struct json *config, const char *kind);
void oci_state(struct buf *b, const struct json *config, const char *id, const char *status, pid_t pid, const char *bundle);
