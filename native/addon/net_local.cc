// A local socket to a program that outlives the daemon: listening for it, and one message with descriptors, answered with text.
#include <fcntl.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <sys/un.h>
#include <unistd.h>

#include <memory>

#include "net_internal.h"
#include "net_thread.h"

namespace {

// The send and receive timeout. The peer responds immediately.
constexpr int kTimeoutSeconds = 10;

// sun_path is short and paths may be long, so the address goes through /proc/self/fd of the directory.
struct UnixAddress {
  Fd directory;
  struct sockaddr_un name = {};
  explicit UnixAddress(const std::string& path) {
    size_t slash = path.rfind('/');
    directory = Fd(open(path.substr(0, slash).c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
    if (directory.get() < 0) Fail(errno, "open", path, "local socket");
    name.sun_family = AF_UNIX;
    std::string text = "/proc/self/fd/" + std::to_string(directory.get()) + path.substr(slash);
    if (text.size() >= sizeof name.sun_path) Fail(ENAMETOOLONG, "bind", path, "local socket");
    memcpy(name.sun_path, text.c_str(), text.size());
  }
  const struct sockaddr* address() const { return reinterpret_cast<const struct sockaddr*>(&name); }
};

int Listen(const std::string& path) {
  UnixAddress target(path);
  Fd fd(socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
  if (fd.get() < 0) Fail(errno, "socket", path, "local socket");
  unlink(path.c_str());
  // Nobody else can open it before its mode is set: the mode of a socket's file is that of its descriptor when bound.
  if (fchmod(fd.get(), 0600) < 0 || bind(fd.get(), target.address(), sizeof target.name) < 0) Fail(errno, "bind", path, "local socket");
  if (chmod(path.c_str(), 0600) < 0 || listen(fd.get(), 64) < 0) Fail(errno, "listen", path, "local socket");
  return fd.release();
}

std::string Request(const std::string& path, const std::string& text, const std::vector<Fd>& descriptors) {
  UnixAddress target(path);
  Fd fd(socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
  if (fd.get() < 0) Fail(errno, "socket", path, "local socket");
  struct timeval timeout = {kTimeoutSeconds, 0};
  setsockopt(fd.get(), SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
  setsockopt(fd.get(), SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout);
  if (connect(fd.get(), target.address(), sizeof target.name) < 0) Fail(errno, "connect", path, "local socket");
  uint32_t size = text.size();
  struct iovec v = {&size, sizeof size};
  std::vector<char> control(CMSG_SPACE(descriptors.size() * sizeof(int)));
  struct msghdr m = {};
  m.msg_iov = &v;
  m.msg_iovlen = 1;
  if (!descriptors.empty()) {
    m.msg_control = control.data();
    m.msg_controllen = control.size();
    struct cmsghdr* c = CMSG_FIRSTHDR(&m);
    c->cmsg_level = SOL_SOCKET;
    c->cmsg_type = SCM_RIGHTS;
    c->cmsg_len = CMSG_LEN(descriptors.size() * sizeof(int));
    for (size_t i = 0; i < descriptors.size(); i++) {
      int one = descriptors[i].get();
      memcpy(CMSG_DATA(c) + i * sizeof one, &one, sizeof one);
    }
  }
  if (sendmsg(fd.get(), &m, MSG_NOSIGNAL) != sizeof size) Fail(errno, "sendmsg", path, "local socket");
  for (size_t at = 0; at < text.size();) {
    ssize_t n = send(fd.get(), text.data() + at, text.size() - at, MSG_NOSIGNAL);
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) Fail(errno, "send", path, "local socket");
    at += n;
  }
  std::string answer;
  for (char part[65536];;) {
    ssize_t n = recv(fd.get(), part, sizeof part, 0);
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) Fail(errno, "recv", path, "local socket");
    if (n == 0) return answer;
    answer.append(part, n);
  }
}

}  // namespace

// localListen(path) -> a listening descriptor that the caller owns; only root can connect.
Napi::Value LocalListen(const Napi::CallbackInfo& info) {
  std::string path = info[0].ToString();
  auto result = std::make_shared<int>(-1);
  return RunOnThread(
      info.Env(), [=] { *result = Listen(path); }, [=](Napi::Env env) { return Napi::Number::New(env, *result); });
}

// localRequest(path, text, descriptors) -> what the other side answers. The descriptors stay the caller's.
Napi::Value LocalRequest(const Napi::CallbackInfo& info) {
  std::string path = info[0].ToString(), text = info[1].ToString();
  auto descriptors = std::make_shared<std::vector<Fd>>();
  Napi::Array fds = info[2].As<Napi::Array>();
  for (uint32_t i = 0; i < fds.Length(); i++) descriptors->emplace_back(fcntl(fds.Get(i).ToNumber(), F_DUPFD_CLOEXEC, 3));
  auto answer = std::make_shared<std::string>();
  return RunOnThread(
      info.Env(), [=] { *answer = Request(path, text, *descriptors); },
      [=](Napi::Env env) { return Napi::String::New(env, *answer); });
}
