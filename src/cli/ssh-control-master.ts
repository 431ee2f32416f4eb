import { spawn } from 'node:child_process'
import { existsSync, mkdtempSync } from 'node:fs'
import type { Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { optionFlags } from './ssh-address.js'

/**
 * Runs ssh until standard input ends, and then removes the directory $0. So nothing is left even after a SIGKILL of the
 * command. Ctrl-C is ignored, since the command may need the connection to stop what it has started.
 */
const RUN_UNTIL_EOF = `trap '' INT
exec 3<&0
(trap '' HUP TERM; read -r _ <&3; kill $$; rm -rf "$0") >/dev/null 2>&1 &
exec ssh "$@" </dev/null >/dev/null 3<&-`
/** A directory that leaves room for a socket's name (104 bytes on macOS), and has nothing that ssh would expand. */
const USABLE_DIRECTORY = /^\/[\w./-]{1,60}$/
/** The errors of a file system without sockets, and of Windows's ssh.exe, which some run from WSL. */
const NO_MULTIPLEXING = /unix_listener|muxserver_listen|getsockname failed/
const POLL_MS = 5

/** An SSH connection that other ssh processes of this command share through a control socket. */
export class ControlMaster {
  /** Resolves after the login with the socket's path, or with null if ssh cannot share here. Rejects if the login fails. */
  readonly socket: Promise<string | null>
  /** The number of sessions that use the connection, or wait for it. */
  sessions = 0
  /** Whether the login has failed or the connection was lost. */
  isClosed = false

  /** @param args the arguments of ssh, without a remote command */
  constructor(args: readonly string[]) {
    const directory = createSocketDirectory()
    this.socket = directory === null ? Promise.resolve(null) : this.#logIn(directory, args)
  }

  #logIn(directory: string, args: readonly string[]): Promise<string | null> {
    const socket = join(directory, 's')
    const flags = optionFlags(['ControlMaster=yes', `ControlPath=${socket}`, 'ControlPersist=no'])
    const ssh = spawn('/bin/sh', ['-c', RUN_UNTIL_EOF, directory, '-N', ...flags, ...args])
    let stderr = ''
    ssh.stderr.on('data', (chunk: Buffer) => {
      stderr = (stderr + chunk).slice(-4096)
    })
    return new Promise((resolve, reject) => {
      // ssh creates the socket once it has logged in.
      const poll = setInterval(() => {
        if (!existsSync(socket)) return
        clearInterval(poll)
        for (const handle of [ssh, ssh.stdin as Socket, ssh.stderr as Socket]) handle.unref()
        resolve(socket)
      }, POLL_MS)
      ssh.on('error', reject).on('close', (status, signal) => {
        clearInterval(poll)
        if (NO_MULTIPLEXING.test(stderr)) return resolve(null)
        this.isClosed = true
        reject(new SshExitError(signal ?? `status ${status}`, stderr.trim()))
      })
    })
  }
}

/** ssh has exited with an error. */
export class SshExitError extends Error {
  /** @param how such as "status 255" or "SIGTERM" */
  constructor(
    how: string,
    readonly output: string,
  ) {
    super(`ssh exited with ${how}${output && `: ${output}`}`)
  }
}

/** Creates a directory that only this user can enter; null if no temporary directory is writable. */
function createSocketDirectory(): string | null {
  for (const parent of [tmpdir(), '/tmp'].filter((path) => USABLE_DIRECTORY.test(path))) {
    try {
      return mkdtempSync(join(parent, 'shoal-ssh-'))
    } catch {
      // The next directory is tried.
    }
  }
  return null
}
