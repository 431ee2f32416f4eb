// Programs of eBPF, put together instruction by instruction: neither building nor running them takes a compiler. Whoever loads one goes on without it
// where the kernel refuses it.
#pragma once
#include <linux/bpf.h>
#include <stddef.h>
#include <stdint.h>

#include <vector>

#include "net_thread.h"

int Bpf(int command, union bpf_attr& a);  // bpf(2)

// A table whose memory grows with what is in it.
Fd BpfTable(size_t keySize, size_t valueSize, uint32_t most);
bool BpfPut(int table, const void* key, const void* value);
void BpfRemove(int table, const void* key);

// The kernel's program or table with this id, which another process may have made. `command`: BPF_PROG_GET_FD_BY_ID or BPF_MAP_GET_FD_BY_ID.
Fd BpfOpen(int command, uint32_t id);
bool BpfDescribe(const Fd& program, struct bpf_prog_info& about);

class BpfCode {
 public:
  // Where jumps lead to: `here` says it after the last of them.
  using Place = std::vector<size_t>;

  void copy(int to, int from) { add(BPF_ALU64 | BPF_MOV | BPF_X, to, from); }
  void set(int to, int32_t value) { add(BPF_ALU64 | BPF_MOV | BPF_K, to, 0, 0, value); }
  void plus(int to, int32_t value) { add(BPF_ALU64 | BPF_ADD | BPF_K, to, 0, 0, value); }
  // `size`: BPF_B, BPF_H, BPF_W or BPF_DW. `at`: where a register points, and how far from there.
  void load(int size, int to, int at, int offset) { add(BPF_LDX | BPF_MEM | size, to, at, offset); }
  void store(int size, int at, int offset, int from) { add(BPF_STX | BPF_MEM | size, at, from, offset); }
  void table(int to, int fd);
  void call(int helper) { add(BPF_JMP | BPF_CALL, 0, 0, 0, helper); }
  void exit(int32_t result);
  void exit() { add(BPF_JMP | BPF_EXIT); }  // with the result of the last call

  // `how`: BPF_JEQ, BPF_JNE, BPF_JGT, BPF_JSET, ...
  void jump(int how, int reg, int32_t value, Place& to) { leap(BPF_JMP | how | BPF_K, reg, 0, value, to); }
  void jumpBy(int how, int reg, int other, Place& to) { leap(BPF_JMP | how | BPF_X, reg, other, 0, to); }
  void here(const Place& place);

  // Looks up the key that lies at `key` on the stack: r0 points to the value, or the program goes on at `missing`.
  void lookUp(int fd, int key, Place& missing);

  // For programs at interfaces. Begins one: r6 is its context.
  void atInterface() { copy(BPF_REG_6, BPF_REG_1); }
  // r7 points to the frame, of which so many bytes can be read, or the program goes on at `shorter`.
  void frame(int bytes, Place& shorter);
  // Ends it: the frame arrives at the other end of the link whose index is in this register.
  void toPeer(int link);
  // Ends it: the frame leaves by the link with this index.
  void toLink(uint32_t link);

  Fd load(enum bpf_prog_type type, enum bpf_attach_type attach = static_cast<enum bpf_attach_type>(0)) const;

 private:
  void add(int code, int dst = 0, int src = 0, int offset = 0, int32_t imm = 0);
  void leap(int code, int dst, int src, int32_t imm, Place& to);

  std::vector<struct bpf_insn> code_;
};
