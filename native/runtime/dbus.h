// The subset of the D-Bus wire format that systemd needs (D-Bus specification, "Message Protocol").
#pragma once
#include "base.h"

// Values of a message's body in the host's byte order, each aligned to its size, counted from the body's start.
void dbus_u32(struct buf *b, uint32_t v);
void dbus_u64(struct buf *b, uint64_t v);
void dbus_str(struct buf *b, const char *s);
void dbus_sig(struct buf *b, const char *s);
void dbus_struct(struct buf *b);  // begins one
// An array's elements stand between these two. element: alignment of one.
struct dbus_array {
  size_t length, first;
};
struct dbus_array dbus_array(struct buf *b, size_t element);
void dbus_array_end(struct buf *b, struct dbus_array a);

enum dbus_type { DBUS_CALL = 1, DBUS_RETURN = 2, DBUS_ERROR = 3, DBUS_SIGNAL = 4 };
struct dbus_message {
  enum dbus_type type;
  char member[64], error[128];
  struct buf body;
  size_t at;  // how far the body has been read
};
uint32_t dbus_read_u32(struct dbus_message *m);
const char *dbus_read_str(struct dbus_message *m);  // NULL: there is none

struct dbus_method {
  const char *object, *interface, *member, *signature;  // signature of the arguments
};
int dbus_send(int fd, const struct dbus_method *call, const struct buf *arguments, struct err *e);
int dbus_receive(int fd, struct dbus_message *m, struct err *e);
int dbus_write(int fd, const struct buf *b, struct err *e);
int dbus_read_exactly(int fd, struct buf *b, size_t n, struct err *e);
