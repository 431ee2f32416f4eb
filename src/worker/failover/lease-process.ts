import { closeSync, existsSync, rmSync, statSync } from 'node:fs'
import { type Clock, unavailable } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type { LeaseConfig, LeaseProgram, LeaseStatus, LeaseStatuses } from './contract.js'

export interface LeaseProcessOptions {
  readonly program: string
  readonly socket: string
  readonly port: number
  /** The standby's. */
  readonly peerPort: number
  readonly leaseMs: number
  readonly renewMs: number
  readonly timeoutMs: number
  /** Where it writes the time of each renewal, if that directory exists. */
  readonly renewalsDir?: string
}

/** The addon's calls. They use no streams, so the program's exit only rejects a call. */
export interface LeaseNative {
  localListen(path: string): Promise<number>
  localRequest(path: string, text: string, descriptors: readonly number[]): Promise<string>
  netRelay(program: string, args: readonly string[], fds: readonly number[]): Promise<{ pid: number; stdinFd: number }>
  pidfdWait(pid: number, startTicks: 0, watch: boolean): Promise<void>
}

/** Starts and configures shoal-lease (native/lease/control.c). One that has exited, hangs or is outdated is replaced. */
export class LeaseProcess implements LeaseProgram {
  /** The configuration that the program has applied without an error. */
  #applied = ''
  #version: string | undefined

  constructor(
    private readonly options: LeaseProcessOptions,
    private readonly modules: { readonly clock: Clock; readonly logger: Logger; readonly native: LeaseNative },
  ) {}

  async sync(config: LeaseConfig, hasNewNamespace: boolean): Promise<LeaseStatuses> {
    const { socket, peerPort, program } = this.options
    const text = configText(config, peerPort)
    const request = text === this.#applied && !hasNewNamespace ? 'status\n' : text
    this.#applied = ''
    if (config.requests.length + config.grants.length === 0) {
      // One that does not get the request exits when its socket is removed.
      if (existsSync(socket)) await this.#send('exit\n').catch(() => {})
      rmSync(socket, { force: true })
      return { listenError: '', requests: new Map(), grants: new Map() }
    }
    this.#version ??= versionOf(program)
    const statuses = await this.#call(request)
      // It may have been the daemon that did not run. A new program would not know its last grant.
      .catch((error: NodeJS.ErrnoException) => (error.code === 'noResponse' ? this.#call(text) : Promise.reject(error)))
      .catch(async (error: Error) => {
        if (existsSync(socket)) this.modules.logger.warn('restarting shoal-lease', { error: error.message })
        await this.#launch()
        return this.#call(text)
      })
    if ([...statuses.requests.values()].every((status) => status.fenceError === '')) this.#applied = text
    return statuses
  }

  async #call(request: string): Promise<LeaseStatuses> {
    const response = await this.#send(request)
    if (!response.endsWith('\nok\n')) throw unavailable('noResponse', response.trim() || 'no response')
    const [[version, listenError = ''] = [], ...lines] = response.split('\n').map((line) => line.split('\t'))
    if (version !== this.#version) throw unavailable('leaseOutdated', 'another version is installed')
    const of = (role: string): Map<string, LeaseStatus> =>
      new Map(lines.filter((fields) => fields[0] === role).map((fields) => [fields[1]!, statusOf(fields)]))
    return { listenError, requests: of('home'), grants: of('standby') }
  }

  #send(request: string): Promise<string> {
    const { clock, native } = this.modules
    const { socket, timeoutMs } = this.options
    return new Promise((resolve, reject) => {
      const timer = clock.after(timeoutMs, () => reject(unavailable('noResponse', `no response in ${timeoutMs} ms`)))
      void native
        .localRequest(socket, request, [])
        .then(resolve, reject)
        .finally(() => timer.cancel())
    })
  }

  async #launch(): Promise<void> {
    const { native } = this.modules
    const { program, socket, port, leaseMs, renewMs, renewalsDir } = this.options
    const listener = await native.localListen(socket)
    try {
      const args = [socket, this.#version, port, leaseMs, renewMs, ...(renewalsDir ? [renewalsDir] : [])].map(String)
      const { pid, stdinFd } = await native.netRelay(program, args, [listener])
      closeSync(stdinFd)
      // This only reaps it. The next call finds that it has exited.
      native.pidfdWait(pid, 0, true).catch(() => {})
    } finally {
      closeSync(listener)
    }
  }
}

function versionOf(program: string): string {
  const { ino, mtimeMs } = statSync(program)
  return `${ino}-${mtimeMs}`
}

function configText({ requests, grants }: LeaseConfig, port: number): string {
  const lines = [
    ['configure'],
    ...grants.map((g) => ['standby', g.leaseId, g.key, g.claimedEpoch]),
    ...requests.flatMap((r) => [
      ['home', r.leaseId, r.key, r.epoch, r.standbyAddress, port, `shoal-fence-${r.volumeId}`, r.path],
      ...r.fenced.map((netns) => ['fence', netns]),
      ...r.unfenced.map((netns) => ['unfence', netns]),
    ]),
  ]
  return lines.map((fields) => `${fields.join('\t')}\n`).join('')
}

const statusOf = ([, , epoch, sinceMs, hasFailed, fenceError = '']: readonly string[]): LeaseStatus => ({
  grantedEpoch: epoch === '-1' ? null : Number(epoch),
  sinceGrantMs: Number(sinceMs),
  hasVolumeFailed: hasFailed === '1',
  fenceError,
})
