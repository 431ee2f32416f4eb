#include "systemd.h"

static const char unit[] = "shoal-containers.service", object[] = "/org/freedesktop/systemd1/unit/shoal_2dcontainers_2eservice";

static void exec_start(struct buf *b, const char *const *command) {
  systemd_property(b, "ExecStart", "a(sasb)");
  struct dbus_array commands = dbus_array(b, 8);
  dbus_struct(b);
  dbus_str(b, command[0]);
  struct dbus_array words = dbus_array(b, 4);
  for (const char *const *word = command; *word; word++) dbus_str(b, *word);
  dbus_array_end(b, words);
  dbus_u32(b, false);  // its failure counts
  dbus_array_end(b, commands);
}

static void describe(struct buf *b, const char *const *command) {
  // Stop order at shutdown: the daemon, this unit, then what containers may still need.
  static const char *const before[] = {"shoald.service", NULL}, *const after[] = {"network.target", "remote-fs.target", NULL};
  systemd_text(b, "Description", "Containers of Shoal");
  systemd_text(b, "Slice", "shoal.slice");
  systemd_names(b, "Before", before);
  systemd_names(b, "After", after);
  systemd_text(b, "Type", "notify");
  exec_start(b, command);
  systemd_flag(b, "Delegate", true);
  // Only the main process gets SIGTERM; it waits for the containers, each of which has its own stop timeout.
  systemd_text(b, "KillMode", "process");
  systemd_number(b, "TimeoutStopUSec", -1);
  systemd_number(b, "TasksMax", -1);
  systemd_property(b, "OOMScoreAdjust", "i");
  dbus_u32(b, (uint32_t)-999);
  systemd_flag(b, "RefuseManualStop", true);  // it would end all containers, and those that a daemon starts again meanwhile stay behind
  systemd_text(b, "CollectMode", "inactive-or-failed");
}

int systemd_delegate(const char *const *command, struct buf *group, struct err *e) {
  autofd fd = systemd_connect(e);
  if (fd < 0) return -1;
  struct systemd_unit u;
  systemd_unit_begin(&u, unit);
  describe(&u.call, command);
  int r = systemd_unit_start(fd, &u, e);
  buf_free(&u.call);
  if (r < 0 && strcmp(e->path, "org.freedesktop.systemd1.UnitExists")) return -1;
  if (systemd_get(fd, object, "org.freedesktop.systemd1.Service", "ControlGroup", group, e) < 0) return -1;
  return group->len ? 0 : fail(e, ENOENT, "ControlGroup", unit, "%s has no control group: is it being stopped?", unit);
}
