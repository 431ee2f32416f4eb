#include "systemd.h"

#include <stdio.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <sys/un.h>

enum { TIMEOUT_S = 30 };

static bool socket_of(struct sockaddr_un *a) {
  const char *user = getenv("XDG_RUNTIME_DIR");
  *a = (struct sockaddr_un){.sun_family = AF_UNIX};
  if (geteuid() == 0) return strcpy(a->sun_path, "/run/systemd/private");
  return user && snprintf(a->sun_path, sizeof a->sun_path, "%s/systemd/private", user) < (int)sizeof a->sun_path;
}

bool systemd_available(void) {
  struct sockaddr_un a;
  return socket_of(&a) && access(a.sun_path, F_OK) == 0;
}

int systemd_connect(struct err *e) {
  struct sockaddr_un a;
  if (!socket_of(&a)) return fail(e, ENOENT, "connect", "systemd", "the service manager of this user cannot be found: XDG_RUNTIME_DIR is not set");
  autofd fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
  struct timeval timeout = {.tv_sec = TIMEOUT_S};
  if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout) < 0 || RETRY(connect(fd, (struct sockaddr *)&a, sizeof a)) < 0)
    return fail(e, 0, "connect", a.sun_path, "cannot reach systemd at %s: %s", a.sun_path, strerror(errno));
  // Who this is: the digits of the user id, each as the two hexadecimal ones of its character.
  char uid[12];
  autobuf hello = {0}, line = {0};
  snprintf(uid, sizeof uid, "%u", geteuid());
  buf_add(&hello, "", 1);
  buf_str(&hello, "AUTH EXTERNAL ");
  for (const char *p = uid; *p; p++) buf_fmt(&hello, "%02x", *p);
  buf_str(&hello, "\r\nBEGIN\r\n");
  if (dbus_write(fd, &hello, e) < 0) return -1;
  while (!line.len || line.p[line.len - 1] != '\n') {
    if (line.len > 256) return fail(e, EPROTO, "recv", a.sun_path, "invalid D-Bus handshake from %s", a.sun_path);
    if (dbus_read_exactly(fd, &line, 1, e) < 0) return -1;
  }
  if (strncmp(line.p, "OK ", 3)) return fail(e, EACCES, "recv", a.sun_path, "systemd rejected the D-Bus authentication");
  return steal_fd(&fd);
}

int systemd_call(int fd, const struct dbus_method *call, const struct buf *arguments, struct dbus_message *answer, struct err *e) {
  if (dbus_send(fd, call, arguments, e) < 0) return -1;
  do
    if (dbus_receive(fd, answer, e) < 0) return -1;
  while (answer->type != DBUS_RETURN && answer->type != DBUS_ERROR);
  if (answer->type == DBUS_RETURN) return 0;
  const char *message = dbus_read_str(answer);
  return fail(e, EREMOTEIO, call->member, answer->error, "systemd refused %s: %s", call->member, message ? message : answer->error);
}

int systemd_get(int fd, const char *object, const char *interface, const char *name, struct buf *out, struct err *e) {
  autobuf b = {0};
  struct dbus_message m = {0};
  dbus_str(&b, interface);
  dbus_str(&b, name);
  int r = systemd_call(fd, &(struct dbus_method){object, "org.freedesktop.DBus.Properties", "Get", "ss"}, &b, &m, e);
  if (r == 0) {
    m.at = 3;  // behind the signature of the value, "s"
    const char *value = m.body.len > 3 && m.body.p[1] == 's' ? dbus_read_str(&m) : NULL;
    if (value) buf_str(out, value);
    else r = fail(e, EPROTO, "Get", name, "systemd's %s is not a string", name);
  }
  buf_free(&m.body);
  return r;
}

void systemd_property(struct buf *b, const char *name, const char *type) {
  dbus_struct(b);
  dbus_str(b, name);
  dbus_sig(b, type);
}

void systemd_text(struct buf *b, const char *name, const char *value) {
  systemd_property(b, name, "s");
  dbus_str(b, value);
}

void systemd_flag(struct buf *b, const char *name, bool value) {
  systemd_property(b, name, "b");
  dbus_u32(b, value);
}

void systemd_number(struct buf *b, const char *name, int64_t value) {
  systemd_property(b, name, "t");
  dbus_u64(b, value < 0 ? UINT64_MAX : (uint64_t)value);
}

void systemd_names(struct buf *b, const char *name, const char *const *values) {
  systemd_property(b, name, "as");
  struct dbus_array a = dbus_array(b, 4);
  while (*values) dbus_str(b, *values++);
  dbus_array_end(b, a);
}

void systemd_unit_begin(struct systemd_unit *u, const char *name) {
  *u = (struct systemd_unit){.name = name};
  dbus_str(&u->call, name);
  dbus_str(&u->call, "fail");
  u->properties = dbus_array(&u->call, 8);
}

int systemd_unit_start(int fd, struct systemd_unit *u, struct err *e) {
  static const struct dbus_method start = {SYSTEMD_MANAGER, "StartTransientUnit", "ssa(sv)a(sa(sv))"};
  if (u->properties.length) {
    dbus_array_end(&u->call, u->properties);
    dbus_array_end(&u->call, dbus_array(&u->call, 8));  // further units
    u->properties.length = 0;
  }
  struct dbus_message m = {0};
  int r = systemd_call(fd, &start, &u->call, &m, e);
  const char *message = r == 0 ? dbus_read_str(&m) : NULL;
  autofree char *job = xstrdup(message ? message : "");
  while (r == 0) {
    if ((r = dbus_receive(fd, &m, e)) < 0 || strcmp(m.member, "JobRemoved")) continue;
    (void)dbus_read_u32(&m);
    const char *which = dbus_read_str(&m);
    if (!which || strcmp(which, job)) continue;
    (void)dbus_read_str(&m);  // the unit
    const char *result = dbus_read_str(&m);
    if (!result || strcmp(result, "done")) r = fail(e, EREMOTEIO, start.member, u->name, "systemd did not make %s: its job ended as '%s'", u->name, result ? result : "");
    break;
  }
  buf_free(&m.body);
  return r;
}

int systemd_notify(const char *address, const char *text) {
  struct sockaddr_un a = {.sun_family = AF_UNIX};
  size_t n = strlen(address);
  if ((*address != '/' && *address != '@') || n >= sizeof a.sun_path) return errno = EINVAL, -1;
  autofd fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  memcpy(a.sun_path, address, n);
  if (*a.sun_path == '@') *a.sun_path = 0;
  socklen_t size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + n);
  return fd < 0 || RETRY(sendto(fd, text, strlen(text), MSG_NOSIGNAL, (struct sockaddr *)&a, size)) < 0 ? -1 : 0;
}
