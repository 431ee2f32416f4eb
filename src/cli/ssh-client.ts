import { type ChildProcessWithoutNullStreams, type SpawnSyncReturns, spawn, spawnSync } from 'node:child_process'
import { optionFlags, type SshAddress, sshArguments } from './ssh-address.js'
import { ControlMaster } from './ssh-control-master.js'

/** sshd allows ten sessions on a connection (MaxSessions), and counts those that are still closing. */
const SESSIONS_MAX = 8
/** They override a `RequestTTY` or `RemoteCommand` that the user has configured for interactive logins. */
export const NON_INTERACTIVE_FLAGS: readonly string[] = ['-T', '-o', 'RemoteCommand=none']

/** What a session with `sharing: 'required'` prints on standard error before it fails, with its input unread. */
export const SESSION_REFUSED = 'shoal: the shared connection refused the session'

export interface SessionOptions {
  /** Options of ssh that apply if the session needs a login. */
  readonly loginOptions: readonly string[]
  /** Keeps the session open after Ctrl-C, so that the command can stop what it has started. */
  readonly ignoresInterrupt?: boolean
  /**
   * For a client that shares its connection. By default, a session above sshd's MaxSessions logs in by itself, and cannot
   * prompt for a passphrase. `required`: it fails instead. `off`: the session has its own login, which can prompt.
   */
  readonly sharing?: 'required' | 'off'
}

/** Opens sessions on one host with the user's ssh. */
export class SshClient {
  static readonly #clients = new Map<string, SshClient>()
  #masters: ControlMaster[] = []
  #isSharing = false
  #configuration: string | undefined
  #needsOwnMaster: boolean | undefined

  private constructor(
    readonly address: SshAddress,
    /** The user's options for ssh's -o, which override all others. */
    readonly options: readonly string[],
  ) {}

  /** Returns the command's one client for a host. */
  static for(address: SshAddress, options: readonly string[] = []): SshClient {
    const key = JSON.stringify(sshArguments(address, options))
    return SshClient.#clients.getOrInsertComputed(key, () => new SshClient(address, options))
  }

  /**
   * Makes later sessions share a connection, since a login is slow, and counts towards limits such as `ufw limit ssh`.
   * After the connection is lost, the next session logs in again.
   *
   * The sessions need keepalives among their `loginOptions`, or they would wait on a dead connection.
   */
  shareConnection(): this {
    this.#isSharing = true
    return this
  }

  /** Returns a value of the user's configuration for this host. @param name in lower case, as `ssh -G` prints it */
  setting(name: string): string | undefined {
    this.#configuration ??= this.#runLocally('-G').stdout ?? ''
    return new RegExp(`^${name} (.*)$`, 'm').exec(this.#configuration)?.[1]
  }

  /**
   * Starts a command with the host's login shell.
   *
   * @throws SshExitError if the shared connection's login fails
   */
  async openSession(command: string, o: SessionOptions): Promise<ChildProcessWithoutNullStreams> {
    const options = [...this.options, ...o.loginOptions, 'ConnectTimeout=30']
    const args = sshArguments(this.address, [...NON_INTERACTIVE_FLAGS, ...optionFlags(options)])
    const master = o.sharing === 'off' ? null : this.#reserveSession(args)
    const socket = await master?.socket
    if (master && socket) {
      const flags = optionFlags(['ControlMaster=no', `ControlPath=${socket}`, 'ClearAllForwardings=yes'])
      // ssh runs the ProxyCommand only for a login of its own. With ControlPersist it would discard the output.
      if (o.sharing === 'required')
        flags.push(...optionFlags([`ProxyCommand=sh -c 'echo ${SESSION_REFUSED} >&2'`, 'ControlPersist=no']))
      // With a control socket, ssh exits on SIGINT even if that is ignored. Detached, it ends with the master.
      return spawn('ssh', [...flags, ...args, command], { detached: true }).once('exit', () => master.sessions--)
    }
    if (master) this.#needsOwnMaster = false
    if (o.ignoresInterrupt) return spawn('/bin/sh', ['-c', `trap '' INT; exec ssh "$@"`, 'sh', ...args, command])
    return spawn('ssh', [...args, command])
  }

  /** Makes the user's own control master, if there is one, accept no new sessions. Its open sessions continue. */
  stopUserMaster(): void {
    if (this.setting('controlpath') !== undefined) this.#runLocally('-O', 'stop')
  }

  /** Returns the connection for one more session; null if connections are left to ssh. */
  #reserveSession(args: readonly string[]): ControlMaster | null {
    if (!this.#isSharing) return null
    const isOpenSsh = this.setting('controlmaster') !== undefined
    this.#needsOwnMaster ??= isOpenSsh && !this.#hasUserMaster()
    if (!this.#needsOwnMaster) return null
    this.#masters = this.#masters.filter(({ isClosed }) => !isClosed)
    let master = this.#masters.find(({ sessions }) => sessions < SESSIONS_MAX)
    if (!master) {
      master = new ControlMaster(args)
      this.#masters.push(master)
    }
    master.sessions++
    return master
  }

  /** Whether the user manages connection sharing. That master outlives the command, and may have needed a second factor. */
  #hasUserMaster(): boolean {
    if (this.options.some((option) => /^control(master|path|persist)\b/i.test(option))) return true
    if (this.setting('controlpath') === undefined) return false
    const isPersistent = this.setting('controlmaster') === 'auto' && this.setting('controlpersist') !== 'no'
    return isPersistent || this.#runLocally('-O', 'check').status === 0
  }

  /** Runs ssh with flags for which it does not connect. */
  #runLocally(...flags: string[]): SpawnSyncReturns<string> {
    return spawnSync('ssh', sshArguments(this.address, [...flags, ...optionFlags(this.options)]), { encoding: 'utf8' })
  }
}
