// Network namespaces bound to files, sysctls and sockets inside them.
#include <arpa/inet.h>
#include <fcntl.h>
#include <net/if.h>
#include <netinet/in.h>
#include <sched.h>
#include <signal.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <memory>
#include <mutex>
#include <utility>

#include "../runtime/userns.h"
#include "net_internal.h"
#include "net_netfilter.h"
#include "net_thread.h"

#ifndef IPPROTO_SCTP
#define IPPROTO_SCTP 132
#endif

namespace {

using Pairs = std::vector<std::pair<std::string, std::string>>;

Pairs PairsFrom(const Napi::Value& value) {
  Pairs out;
  if (!value.IsObject()) return out;
  Napi::Object o = value.As<Napi::Object>();
  Napi::Array keys = o.GetPropertyNames();
  for (uint32_t i = 0; i < keys.Length(); i++) {
    std::string key = keys.Get(i).ToString();
    out.emplace_back(key, o.Get(key).ToString());
  }
  return out;
}

// Dots separate, as with sysctl(8); a slash inside a name stands for a dot there (interface "eth0/5" is eth0.5).
std::string SysctlPath(const std::string& key) {
  std::string path = "/proc/sys/";
  for (char c : key) path += c == '.' ? '/' : c == '/' ? '.' : c;
  return path;
}

void WriteSysctls(const Pairs& pairs) {
  for (const auto& [key, value] : pairs) {
    std::string path = SysctlPath(key);
    Fd fd(open(path.c_str(), O_WRONLY | O_CLOEXEC));
    if (fd.get() < 0) Fail(errno, "open", path, "sysctl " + key);
    if (write(fd.get(), value.data(), value.size()) < 0) Fail(errno, "write", path, "sysctl " + key, value);
  }
}

void LoopbackUp() {
  Fd s(socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  if (s.get() < 0) Fail(errno, "socket", "lo", "loopback");
  struct ifreq r = {};
  strcpy(r.ifr_name, "lo");
  if (ioctl(s.get(), SIOCGIFFLAGS, &r) < 0) Fail(errno, "ioctl SIOCGIFFLAGS", "lo", "loopback");
  r.ifr_flags |= IFF_UP;
  if (ioctl(s.get(), SIOCSIFFLAGS, &r) < 0) Fail(errno, "ioctl SIOCSIFFLAGS", "lo", "loopback");
}

// A process of several threads cannot enter a user namespace: a child does, makes the network namespace there, and this thread takes it over.
void UnshareAs(const std::string& users, const std::string& path) {
  Fd owner(open(users.c_str(), O_RDONLY | O_CLOEXEC));
  if (owner.get() < 0) Fail(errno, "open", users, "user namespace");
  int status[2], alive[2];
  if (pipe2(status, O_CLOEXEC) < 0) Fail(errno, "pipe2", path, "namespace");
  Fd result(status[0]), status_write(status[1]);
  if (pipe2(alive, O_CLOEXEC) < 0) Fail(errno, "pipe2", path, "namespace");
  Fd alive_read(alive[0]), alive_write(alive[1]);
  pid_t child = clone_process(0, -1, nullptr);
  if (child < 0) Fail(errno, "clone", path, "namespace");
  if (child == 0) {  // nothing here may use what other threads of the parent hold
    char c;
    close(alive_write.get());
    int32_t failed = setns(owner.get(), CLONE_NEWUSER) < 0 || unshare(CLONE_NEWNET) < 0 ? errno : 0;
    // Then wait for EOF, so that the child exits if the parent is killed.
    bool is_done = write(status_write.get(), &failed, sizeof failed) == sizeof failed && read(alive_read.get(), &c, 1) == 0;
    _exit(is_done ? 0 : 1);
  }
  status_write = Fd();
  int32_t failed = ECHILD;
  if (read(result.get(), &failed, sizeof failed) != sizeof failed) failed = ECHILD;
  std::string file = "/proc/" + std::to_string(child) + "/ns/net";
  Fd netns(failed ? -1 : open(file.c_str(), O_RDONLY | O_CLOEXEC));
  if (!failed && (netns.get() < 0 || setns(netns.get(), CLONE_NEWNET) < 0)) failed = errno;
  kill(child, SIGKILL);
  while (waitpid(child, nullptr, 0) < 0 && errno == EINTR) {
  }
  if (failed) Fail(failed, "unshare", path, "namespace");
}

int WriteMaps(pid_t pid, const void* arg, struct err* e) {
  const auto& maps = *static_cast<const Pairs*>(arg);
  for (const auto& [name, text] : maps) {
    std::string path = "/proc/" + std::to_string(pid) + "/" + name;
    Fd fd(open(path.c_str(), O_WRONLY | O_CLOEXEC));
    if (fd.get() < 0 || write(fd.get(), text.data(), text.size()) != static_cast<ssize_t>(text.size()))
      return fail(e, errno, "write", path.c_str(), "cannot write the id map of a user namespace: %s", strerror(errno));
  }
  return 0;
}

}  // namespace

// usernsOpen({uid_map, gid_map}) -> fd: a new user namespace that lasts as long as that descriptor, or somebody in it. The caller owns it.
Napi::Value UsernsOpen(const Napi::CallbackInfo& info) {
  Pairs maps = PairsFrom(info[0]);
  auto result = std::make_shared<int>(-1);
  return RunOnThread(
      info.Env(),
      [maps, result] {
        struct err e = {};
        *result = userns_open(WriteMaps, &maps, &e);
        if (*result < 0) Fail(e.code, e.call, e.path, e.stage, e.msg);
      },
      [result](Napi::Env env) { return Napi::Number::New(env, *result); });
}

// netnsCreate(path, sysctls, users): a new namespace with lo up, bound to a new file at `path`. It belongs to the user namespace at `users`, or
// to the daemon's own.
Napi::Value NetnsCreate(const Napi::CallbackInfo& info) {
  std::string path = info[0].ToString();
  Pairs sysctls = PairsFrom(info[1]);
  std::string users = StringOr(info[2]);
  return RunOnThread(
      info.Env(),
      [path, sysctls, users] {
        Fd file(open(path.c_str(), O_RDONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0444));
        if (file.get() < 0) Fail(errno, "open", path, "file");
        try {
          if (!users.empty()) UnshareAs(users, path);
          else if (unshare(CLONE_NEWNET) < 0) Fail(errno, "unshare", path, "namespace");
          LoopbackUp();
          WriteSysctls(sysctls);
          if (mount("/proc/thread-self/ns/net", path.c_str(), nullptr, MS_BIND, nullptr) < 0)
            Fail(errno, "mount", path, "bind");
        } catch (...) {
          unlink(path.c_str());
          throw;
        }
      },
      [](Napi::Env env) { return env.Undefined(); });
}

// netnsDelete(path): unbinds and removes the file; the namespace goes with its last process or socket. Idempotent.
Napi::Value NetnsDelete(const Napi::CallbackInfo& info) {
  std::string path = info[0].ToString();
  return RunOnThread(
      info.Env(),
      [path] {
        if (umount2(path.c_str(), MNT_DETACH | UMOUNT_NOFOLLOW) < 0 && errno != EINVAL && errno != ENOENT)
          Fail(errno, "umount2", path, "unbind");
        if (unlink(path.c_str()) < 0 && errno != ENOENT) Fail(errno, "unlink", path, "file");
        // Only after the unlink: until then another thread could open a new socket.
        NetfilterForget(path);
      },
      [](Napi::Env env) { return env.Undefined(); });
}

// netSysctl(netns, {key: value})
Napi::Value NetSysctl(const Napi::CallbackInfo& info) {
  std::string netns = StringOr(info[0]);
  Pairs sysctls = PairsFrom(info[1]);
  return RunOnThread(
      info.Env(),
      [netns, sysctls] {
        EnterNetns(netns);
        WriteSysctls(sysctls);
      },
      [](Napi::Env env) { return env.Undefined(); });
}

namespace {

// A socket for echo requests. The kernel asks whether the namespace lets a group have one only when it is opened, and hosts may let none.
int OpenEcho(int family, int proto) {
  int fd = socket(family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, proto);
  if (fd >= 0 || errno != EACCES) return fd;
  // Another thread would take the temporary range for the host's, or restore the host's too early.
  static std::mutex mutex;
  std::lock_guard lock(mutex);
  Fd range(open("/proc/sys/net/ipv4/ping_group_range", O_RDWR | O_CLOEXEC));
  char before[64];
  ssize_t size = range.get() < 0 ? -1 : pread(range.get(), before, sizeof before, 0);
  if (size <= 0 || pwrite(range.get(), "0 0", 3, 0) < 0) return errno = EACCES, -1;
  fd = socket(family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, proto);
  int failed = errno;
  if (pwrite(range.get(), before, size, 0) < 0) failed = errno;
  return errno = failed, fd;
}

// Bound as the bag says; non-blocking and close-on-exec.
int OpenSocket(const Bag& bag) {
  std::string protocol = bag.str("protocol");
  std::string address = bag.str("address");
  std::string where = address + ":" + std::to_string(bag.num("port")) + "/" + protocol;
  struct sockaddr_in v4 = {};
  struct sockaddr_in6 v6 = {};
  struct sockaddr* name = reinterpret_cast<struct sockaddr*>(&v4);
  socklen_t size = sizeof v4;
  v4.sin_family = AF_INET;
  v4.sin_port = htons(bag.num("port"));
  if (inet_pton(AF_INET, address.c_str(), &v4.sin_addr) != 1) {
    v6.sin6_family = AF_INET6;
    v6.sin6_port = v4.sin_port;
    if (inet_pton(AF_INET6, address.c_str(), &v6.sin6_addr) != 1) Fail(EINVAL, "inet_pton", where, "address");
    name = reinterpret_cast<struct sockaddr*>(&v6);
    size = sizeof v6;
  }
  int type = protocol == "udp" || protocol == "icmp" ? SOCK_DGRAM : SOCK_STREAM;
  int echo = name->sa_family == AF_INET ? int{IPPROTO_ICMP} : int{IPPROTO_ICMPV6};
  int proto = protocol == "sctp" ? IPPROTO_SCTP : 0;
  Fd fd(protocol == "icmp" ? OpenEcho(name->sa_family, echo)
                           : socket(name->sa_family, type | SOCK_NONBLOCK | SOCK_CLOEXEC, proto));
  if (fd.get() < 0) Fail(errno, "socket", where, "socket");
  int one = 1;
  if (bag.flag("reuseAddress") && setsockopt(fd.get(), SOL_SOCKET, SO_REUSEADDR, &one, sizeof one) < 0)
    Fail(errno, "setsockopt", where, "SO_REUSEADDR");
  if (name->sa_family == AF_INET6 && setsockopt(fd.get(), IPPROTO_IPV6, IPV6_V6ONLY, &one, sizeof one) < 0)
    Fail(errno, "setsockopt", where, "IPV6_V6ONLY");
  if (bind(fd.get(), name, size) < 0) Fail(errno, "bind", where, "bind");
  if (bag.flag("listen") && listen(fd.get(), 128) < 0) Fail(errno, "listen", where, "listen");
  return fd.release();
}

}  // namespace

// netSocket(netns, {protocol, address, port, listen, reuseAddress}) -> fd, non-blocking and close-on-exec; the caller owns it.
Napi::Value NetSocket(const Napi::CallbackInfo& info) {
  std::string netns = StringOr(info[0]);
  Bag bag = Bag::From(info[1].As<Napi::Object>());
  auto result = std::make_shared<int>(-1);
  return RunOnThread(
      info.Env(),
      [netns, bag, result] {
        EnterNetns(netns);
        *result = OpenSocket(bag);
      },
      [result](Napi::Env env) { return Napi::Number::New(env, *result); });
}

// netSockets(netns, [{as above}]) -> [fd], all or none: a round trip for each of thousands takes seconds.
Napi::Value NetSockets(const Napi::CallbackInfo& info) {
  std::string netns = StringOr(info[0]);
  auto list = info[1].As<Napi::Array>();
  auto bags = std::make_shared<std::vector<Bag>>();
  for (uint32_t i = 0; i < list.Length(); i++) bags->push_back(Bag::From(list.Get(i).As<Napi::Object>()));
  auto opened = std::make_shared<std::vector<int>>();
  return RunOnThread(
      info.Env(),
      [netns, bags, opened] {
        EnterNetns(netns);
        std::vector<Fd> held;
        for (auto& bag : *bags) held.emplace_back(OpenSocket(bag));
        for (auto& fd : held) opened->push_back(fd.release());
      },
      [opened](Napi::Env env) {
        auto fds = Napi::Array::New(env, opened->size());
        for (uint32_t i = 0; i < opened->size(); i++) fds.Set(i, Napi::Number::New(env, (*opened)[i]));
        return fds;
      });
}
