// The addon's calls that this package uses, with their types. Every failure is an Error with the fields of NativeError.
import { createRequire } from 'node:module'

/** What a failed native call carries beside its message. */
export interface NativeError extends Error {
  /** Name of the errno ("ENOENT"). */
  code: string
  errno: number
  syscall: string
  path: string
  /** One of the stages in docs/internals/shim-protocol.md; "spawn" for the start of a shim; or empty. */
  stage: string
}

/** How a shim is started. */
export interface SpawnShimRequest {
  /** Absolute path of shoal-shim. */
  path: string
  /** Arguments after the program's own name. */
  args: readonly string[]
  cwd: string
  /** The shim's standard output and error; without it /dev/null. */
  logFd?: number
}

/** A shim that was started. */
export interface SpawnedShim {
  pid: number
  /**
   * The read end of the status pipe, which has one JSON line for each stage. It is non-blocking and close-on-exec. The
   * caller has to close it.
   */
  statusFd: number
}

/** A mount, in the terms of mount(2). */
export interface MountRequest {
  source?: string
  target: string
  type?: string
  /** MS_* of mount(2). */
  flags?: number
  data?: string
}

/** The addon's calls. */
export interface NativeRuntime {
  /** The version of Shoal; older addons have none. */
  readonly version?: string
  /**
   * Starts a shim, synchronously: posix_spawn takes well below a millisecond. The shim runs from a read-only mount of
   * its program file.
   */
  spawnShim(request: SpawnShimRequest): SpawnedShim
  /**
   * Resolves when the process has exited, and reaps it if it is a child. startTicks (field 22 of /proc/PID/stat) guards
   * against PID reuse; 0 skips the check. Keeps the event loop alive unless `watch` is set.
   */
  pidfdWait(pid: number, startTicks: number, watch?: boolean): Promise<void>
  /**
   * Compiles an OCI linux.seccomp, or a profile in Docker's form, to a BPF program. `caps`: decides the conditions of
   * Docker's form.
   */
  seccompCompile(profileJson: string, caps: readonly string[], arch?: string): Promise<Uint8Array>
  /**
   * Locks a file exclusively by flock(2), without waiting. False if another open file has the lock. The lock ends with
   * the descriptor, and with this process.
   */
  tryLock(fd: number): boolean
  /**
   * How many bytes that were written to a socket have not left it (SIOCOUTQ). On a unix socket, these are the bytes
   * that the other end has not read.
   */
  unreadBytes(fd: number): number
  /**
   * accept(2) on a non-blocking listening socket. Returns a descriptor that is non-blocking and close-on-exec, or null if
   * no connection can be accepted now.
   */
  accept(fd: number): number | null
  mount(request: MountRequest): Promise<void>
  /** `flags`: the MNT_* and UMOUNT_* of umount2(2). */
  umount(target: string, flags: number): Promise<void>
  /** Creates a user namespace with these mappings. The caller has to close the descriptor. */
  usernsOpen(maps: { readonly uid_map: string; readonly gid_map: string }): Promise<number>
  /**
   * Asks systemd for the delegated service that holds the containers' cgroups, creating it with `command` as its
   * process if needed. Returns its cgroup path. This call blocks.
   */
  delegateGroup(command: readonly string[]): string
  /** What systemd says of the host: "running", "stopping", ... This call blocks. */
  machineState(): string
  /** Sends a state to a service manager's socket (sd_notify(3)). False if it could not be sent. */
  notify(address: string, text: string): boolean
}

let loaded: NativeRuntime | undefined

/** The addon. It is loaded at the first call, so that programs that never use a container start without it. */
export function native(): NativeRuntime {
  loaded ??= createRequire(import.meta.url)('../../native/shoal.node') as NativeRuntime
  return loaded
}
