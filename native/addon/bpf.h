// bpf(2) without libbpf. Programs are lists of instructions, so that neither building nor running Shoal needs clang.
#pragma once
#include <linux/bpf.h>
#include <stdint.h>

#include <vector>

#include "net_thread.h"

// Instructions, with the names and operand order of the kernel's macros (include/linux/filter.h, which is not exported to user space).
// A jump's `off` is the number of instructions that it skips.
constexpr bpf_insn BPF_RAW_INSN(uint8_t code, uint8_t dst, uint8_t src, int16_t off, int32_t imm) { return {code, dst, src, off, imm}; }
constexpr bpf_insn BPF_MOV64_REG(uint8_t dst, uint8_t src) { return BPF_RAW_INSN(BPF_ALU64 | BPF_MOV | BPF_X, dst, src, 0, 0); }
constexpr bpf_insn BPF_MOV64_IMM(uint8_t dst, int32_t imm) { return BPF_RAW_INSN(BPF_ALU64 | BPF_MOV | BPF_K, dst, 0, 0, imm); }
constexpr bpf_insn BPF_ALU64_IMM(uint8_t op, uint8_t dst, int32_t imm) { return BPF_RAW_INSN(BPF_ALU64 | op | BPF_K, dst, 0, 0, imm); }
constexpr bpf_insn BPF_LDX_MEM(uint8_t size, uint8_t dst, uint8_t src, int16_t off) { return BPF_RAW_INSN(BPF_LDX | BPF_MEM | size, dst, src, off, 0); }
constexpr bpf_insn BPF_STX_MEM(uint8_t size, uint8_t dst, uint8_t src, int16_t off) { return BPF_RAW_INSN(BPF_STX | BPF_MEM | size, dst, src, off, 0); }
constexpr bpf_insn BPF_JMP_REG(uint8_t op, uint8_t dst, uint8_t src, int16_t off) { return BPF_RAW_INSN(BPF_JMP | op | BPF_X, dst, src, off, 0); }
constexpr bpf_insn BPF_JMP_IMM(uint8_t op, uint8_t dst, int32_t imm, int16_t off) { return BPF_RAW_INSN(BPF_JMP | op | BPF_K, dst, 0, off, imm); }
constexpr bpf_insn BPF_EMIT_CALL(enum bpf_func_id helper) { return BPF_RAW_INSN(BPF_JMP | BPF_CALL, 0, 0, 0, helper); }
constexpr bpf_insn BPF_EXIT_INSN() { return BPF_RAW_INSN(BPF_JMP | BPF_EXIT, 0, 0, 0, 0); }
// Two instructions.
#define BPF_LD_MAP_FD(dst, fd) BPF_RAW_INSN(BPF_LD | BPF_DW | BPF_IMM, (dst), BPF_PSEUDO_MAP_FD, 0, (fd)), BPF_RAW_INSN(0, 0, 0, 0, 0)

// All of these report errors by Fail().

// A hash map that allocates its elements on demand.
Fd BpfHashMapCreate(uint32_t keySize, uint32_t valueSize, uint32_t maxEntries);
void BpfMapUpdateElem(const Fd& map, const void* key, const void* value);
// A missing key is no error.
void BpfMapDeleteElem(const Fd& map, const void* key);

// If the verifier rejects the program, the error's detail is its log, beginning on a new line.
Fd BpfProgLoad(enum bpf_prog_type type, const std::vector<bpf_insn>& insns);
// The first map of a loaded program, which another process may have created.
Fd BpfMapOfProg(uint32_t progId);
