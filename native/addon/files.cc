// Small file operations, batched into one libuv thread pool job: Node's own calls need three jobs to write a file, and
// five to read one.
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <string>
#include <vector>

#include "module.h"
#include "task.h"

namespace {

enum Kind { DIRECTORY, FILE_TEXT, LINK };

struct Step {
  Kind kind;
  std::string path, text;
  mode_t mode;
};

// Like mkdir -p. An existing directory keeps its mode.
bool MakeDirectory(const std::string &path, mode_t mode, Failure &f) {
  if (mkdir(path.c_str(), mode) == 0) return true;
  if (errno == ENOENT) {
    size_t slash = path.find_last_of('/');
    if (slash != std::string::npos && slash > 0) {
      if (!MakeDirectory(path.substr(0, slash), mode, f)) return false;
      if (mkdir(path.c_str(), mode) == 0) return true;
    }
  }
  int eno = errno;
  struct stat st;
  if (eno == EEXIST && stat(path.c_str(), &st) == 0 && S_ISDIR(st.st_mode)) return true;
  f = Fail("mkdir", path, "cannot create directory " + path, eno);
  return false;
}

bool WriteText(const Step &s, Failure &f) {
  int fd = open(s.path.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, s.mode);
  if (fd < 0) {
    f = Fail("open", s.path, "cannot write " + s.path);
    return false;
  }
  for (size_t done = 0; done < s.text.size();) {
    ssize_t n = write(fd, s.text.data() + done, s.text.size() - done);
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) {
      f = Fail("write", s.path, "cannot write " + s.path);
      close(fd);
      return false;
    }
    done += static_cast<size_t>(n);
  }
  if (close(fd) == 0) return true;
  f = Fail("close", s.path, "cannot write " + s.path);
  return false;
}

bool Do(const Step &s, Failure &f) {
  if (s.kind == DIRECTORY) return MakeDirectory(s.path, s.mode, f);
  if (s.kind == FILE_TEXT) return WriteText(s, f);
  if (symlink(s.text.c_str(), s.path.c_str()) == 0 || errno == EEXIST) return true;
  f = Fail("symlink", s.path, "cannot create symlink " + s.path);
  return false;
}

// [kind, path, text, mode, kind, path, ...]
Napi::Value WriteFiles(const Napi::CallbackInfo &info) {
  Napi::Array list = info[0].As<Napi::Array>();
  std::vector<Step> steps;
  for (uint32_t i = 0; i + 3 < list.Length(); i += 4)
    steps.push_back({static_cast<Kind>(Napi::Value(list[i]).ToNumber().Int32Value()), Napi::Value(list[i + 1]).ToString().Utf8Value(),
                     Napi::Value(list[i + 2]).ToString().Utf8Value(), static_cast<mode_t>(Napi::Value(list[i + 3]).ToNumber().Uint32Value())});
  return Task::Run(info.Env(), [steps = std::move(steps)](Failure &f) {
    for (const Step &s : steps)
      if (!Do(s, f)) return false;
    return true;
  });
}

bool ReadAll(const std::string &path, std::string &text, Failure &f) {
  int fd = open(path.c_str(), O_RDONLY | O_CLOEXEC);
  if (fd < 0) {
    f = Fail("open", path, "cannot read " + path);
    return false;
  }
  char piece[16384];
  ssize_t n;
  while ((n = read(fd, piece, sizeof piece)) > 0 || (n < 0 && errno == EINTR))
    if (n > 0) text.append(piece, static_cast<size_t>(n));
  if (n < 0) f = Fail("read", path, "cannot read " + path);
  close(fd);
  return n == 0;
}

Napi::Value ReadText(const Napi::CallbackInfo &info) {
  std::string path = info[0].ToString().Utf8Value();
  auto text = std::make_shared<std::string>();
  return Task::Run(
      info.Env(), [=](Failure &f) { return ReadAll(path, *text, f); },
      [=](Napi::Env env) -> Napi::Value { return Napi::String::New(env, *text); });
}

// [path, ...] -> [text, ...]. A file that the kernel does not have, or no longer has, reads as "".
Napi::Value ReadKernelTexts(const Napi::CallbackInfo &info) {
  Napi::Array list = info[0].As<Napi::Array>();
  std::vector<std::string> paths;
  for (uint32_t i = 0; i < list.Length(); i++) paths.push_back(Napi::Value(list[i]).ToString().Utf8Value());
  auto texts = std::make_shared<std::vector<std::string>>(paths.size());
  return Task::Run(
      info.Env(),
      [texts, paths = std::move(paths)](Failure &f) {
        for (size_t i = 0; i < paths.size(); i++) {
          if (paths[i].empty() || ReadAll(paths[i], (*texts)[i], f)) continue;
          if (f.eno != ENOENT && f.eno != ENODEV && f.eno != EOPNOTSUPP) return false;
          (*texts)[i].clear();
        }
        return true;
      },
      [texts](Napi::Env env) -> Napi::Value {
        Napi::Array result = Napi::Array::New(env, texts->size());
        for (uint32_t i = 0; i < texts->size(); i++) result.Set(i, (*texts)[i]);
        return result;
      });
}

}  // namespace

void RegisterFiles(Napi::Env env, Napi::Object exports) {
  exports.Set("writeFiles", Napi::Function::New(env, WriteFiles, "writeFiles"));
  exports.Set("readText", Napi::Function::New(env, ReadText, "readText"));
  exports.Set("readKernelTexts", Napi::Function::New(env, ReadKernelTexts, "readKernelTexts"));
}
