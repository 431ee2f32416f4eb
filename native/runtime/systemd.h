// Calls to systemd: the system instance, or the user's if not root. They use its private socket, as systemctl does, so
// no bus daemon is needed.
#pragma once
#include "dbus.h"

#define SYSTEMD_MANAGER "/org/freedesktop/systemd1", "org.freedesktop.systemd1.Manager"

bool systemd_available(void);
int systemd_connect(struct err *e);
// Sends, and waits for the response; signals that come before it are dropped. What systemd refuses is EREMOTEIO, with the name of its error as the path.
int systemd_call(int fd, const struct dbus_method *call, const struct buf *arguments, struct dbus_message *answer, struct err *e);
// A property that is text.
int systemd_get(int fd, const char *object, const char *interface, const char *name, struct buf *out, struct err *e);

// A transient unit: begun, given properties, started; systemd_unit_start returns when it is up.
struct systemd_unit {
  const char *name;
  struct buf call;
  struct dbus_array properties;
};
void systemd_unit_begin(struct systemd_unit *u, const char *name);
int systemd_unit_start(int fd, struct systemd_unit *u, struct err *e);  // may be tried again
void systemd_property(struct buf *b, const char *name, const char *type);  // its value follows
void systemd_text(struct buf *b, const char *name, const char *value);
void systemd_flag(struct buf *b, const char *name, bool value);
void systemd_number(struct buf *b, const char *name, int64_t value);  // negative: infinity
void systemd_names(struct buf *b, const char *name, const char *const *values);

// The group below which a manager of containers may make its own, as systemd's rules have it ("Control Group APIs and Delegation"): that of a service
// which lives beside the daemon and longer, with `command` as its process. Made where it is not there yet. Its path comes into `group`.
int systemd_delegate(const char *const *command, struct buf *group, struct err *e);

// sd_notify(3) to `address`, a path or an abstract name that begins with @. -1 with errno.
int systemd_notify(const char *address, const char *text);
