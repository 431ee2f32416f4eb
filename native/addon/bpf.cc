#include "bpf.h"

#include <errno.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <string>

namespace {

constexpr char kProgName[] = "shoal";  // as bpftool(8) shows it
constexpr uint32_t kLogSize = 64 * 1024;

int Bpf(enum bpf_cmd command, bpf_attr& attr) { return static_cast<int>(syscall(SYS_bpf, command, &attr, sizeof attr)); }

int Checked(int result, const char* command) {
  if (result < 0) Fail(errno, "bpf", "", command);
  return result;
}

// The kernel requires all unused bytes to be zero, and `= {}` only promises that for a union's first member.
bpf_attr Zeroed() {
  bpf_attr attr;
  memset(&attr, 0, sizeof attr);
  return attr;
}

bpf_attr Element(const Fd& map, const void* key) {
  bpf_attr attr = Zeroed();
  attr.map_fd = map.get();
  attr.key = reinterpret_cast<uintptr_t>(key);
  return attr;
}

}  // namespace

Fd BpfHashMapCreate(uint32_t keySize, uint32_t valueSize, uint32_t maxEntries) {
  bpf_attr attr = Zeroed();
  attr.map_type = BPF_MAP_TYPE_HASH;
  attr.map_flags = BPF_F_NO_PREALLOC;
  attr.key_size = keySize;
  attr.value_size = valueSize;
  attr.max_entries = maxEntries;
  return Fd(Checked(Bpf(BPF_MAP_CREATE, attr), "BPF_MAP_CREATE"));
}

void BpfMapUpdateElem(const Fd& map, const void* key, const void* value) {
  bpf_attr attr = Element(map, key);
  attr.value = reinterpret_cast<uintptr_t>(value);
  Checked(Bpf(BPF_MAP_UPDATE_ELEM, attr), "BPF_MAP_UPDATE_ELEM");
}

void BpfMapDeleteElem(const Fd& map, const void* key) {
  bpf_attr attr = Element(map, key);
  if (Bpf(BPF_MAP_DELETE_ELEM, attr) < 0 && errno != ENOENT) Fail(errno, "bpf", "", "BPF_MAP_DELETE_ELEM");
}

Fd BpfProgLoad(enum bpf_prog_type type, const std::vector<bpf_insn>& insns) {
  bpf_attr attr = Zeroed();
  attr.prog_type = type;
  memcpy(attr.prog_name, kProgName, sizeof kProgName);
  attr.insns = reinterpret_cast<uintptr_t>(insns.data());
  attr.insn_cnt = insns.size();
  attr.license = reinterpret_cast<uintptr_t>("Apache-2.0");
  Fd prog(Bpf(BPF_PROG_LOAD, attr));
  if (prog.get() >= 0) return prog;
  int error = errno;

  // Logging slows the verifier down, so only the second attempt asks for it.
  std::string log(kLogSize, '\0');
  attr.log_level = 1;
  attr.log_size = kLogSize;
  attr.log_buf = reinterpret_cast<uintptr_t>(log.data());
  prog = Fd(Bpf(BPF_PROG_LOAD, attr));
  if (prog.get() >= 0) return prog;
  log.resize(strnlen(log.data(), log.size()));
  Fail(error, "bpf", "", "BPF_PROG_LOAD", log.empty() ? "" : "rejected by the verifier\n" + log);
}

Fd BpfMapOfProg(uint32_t progId) {
  bpf_attr attr = Zeroed();
  attr.prog_id = progId;
  Fd prog(Checked(Bpf(BPF_PROG_GET_FD_BY_ID, attr), "BPF_PROG_GET_FD_BY_ID"));

  uint32_t mapId = 0;
  bpf_prog_info info = {};
  info.nr_map_ids = 1;
  info.map_ids = reinterpret_cast<uintptr_t>(&mapId);
  attr = Zeroed();
  attr.info.bpf_fd = prog.get();
  attr.info.info_len = sizeof info;
  attr.info.info = reinterpret_cast<uintptr_t>(&info);
  Checked(Bpf(BPF_OBJ_GET_INFO_BY_FD, attr), "BPF_OBJ_GET_INFO_BY_FD");

  attr = Zeroed();
  attr.map_id = mapId;
  return Fd(Checked(Bpf(BPF_MAP_GET_FD_BY_ID, attr), "BPF_MAP_GET_FD_BY_ID"));
}
