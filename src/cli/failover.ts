// Chooses a manager for each new connection of a context. It sends only its own probes, and never repeats a request.

import { request } from 'node:http'
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { json } from 'node:stream/consumers'
import type { DeployedJson } from '../common/api/compose-host.js'
import { ApiError } from '../common/api/engine-client.js'
import type { Clock } from '../common/clock.js'

/** How long a manager may be silent before the next one is probed too, in ms. */
export const NEXT_HOST_DELAY_MS = 3000
/** Longer than the 10 s in which a manager finds that it has no quorum, in ms. */
export const PROBE_TIMEOUT_MS = 20_000
/** How long a manager that accepts the connection may take to answer, if no other one can be used, in ms. */
export const SLOW_PROBE_TIMEOUT_MS = 120_000
/** A manager whose probe took longer than this, in ms, has the longer timeout during the request too. */
const SLOW_ANSWER_MS = PROBE_TIMEOUT_MS / 2
/** After this time without data on a connection, its manager is probed, in ms. */
export const IDLE_MS = 5000

/** Commands that do the same on every manager. Those of `node` refuse `self` after a failover. */
const CLUSTER_COMMAND =
  /^((access|alert|audit|check|config|dashboard|deploy|domain|gateway|login|node|protect|secret|service|stack|status|swarm (maintenance|reboot|upgrade)|timeline|user)( |$)|backup (?!rebuild)|volume (move|restore)$)/

/** The references that a manager resolves to tasks on all nodes: "web.1", a task's full name, or a container's ID. */
const TASK_REFERENCE = /^[^.]+\.|^[0-9a-f]{12,}$/

/** The fields of a probe's response that are read. */
interface ProbeResponse extends Partial<DeployedJson> {
  readonly status: number
  readonly Role?: string
  readonly ID?: string
  readonly message?: string
  readonly Config?: { readonly Labels?: Readonly<Record<string, string>> | null }
}

export interface FailoverModules {
  readonly clock: Clock
  readonly dial: (host: string) => Duplex
  readonly warn: (text: string) => void
}

export class Failover {
  #current: string
  /** Until this monotonic time, new connections need no probe. */
  #checkedUntilMs = Number.NEGATIVE_INFINITY
  /** The managers that have been slow to answer a probe of this command. */
  readonly #slowHosts = new Set<string>()
  /** The container that the command acts on; "" if there is not exactly one. */
  #container = ''
  /** The Compose project that the command acts on, or "". */
  #project = ''
  /** The managers for which that container is a task's, or that project is only a stack. */
  readonly #taskHosts = new Set<string>()

  constructor(
    /** The context's own host is the first. */
    private readonly hosts: readonly string[],
    /** Such as "stack deploy". */
    private readonly command: string,
    private readonly modules: FailoverModules,
    /** Set if the hosts are reached by SSH, as an admin. */
    private readonly swarmId?: string,
  ) {
    this.#current = hosts[0]!
  }

  /** The manager that was chosen last. It is tried first. */
  get host(): string {
    return this.#current
  }

  setContainer(reference: string): void {
    this.#container = reference
  }

  setProject(name: string): void {
    this.#project = name
  }

  /** @throws with the error of each manager, if none is available */
  async connect(): Promise<Duplex> {
    const { clock } = this.modules
    const isChecked = clock.monotonic() < this.#checkedUntilMs
    const host = isChecked ? this.#current : await this.#choose()
    if (host !== this.#current) this.modules.warn(`the manager at ${this.#current} is not available: using ${host}`)
    this.#current = host
    const socket = this.modules.dial(host) as Socket
    if (this.swarmId) {
      // Each probe is a login, so its result is reused, and ssh's keepalives detect a host that is down.
      if (!isChecked) this.#checkedUntilMs = clock.monotonic() + IDLE_MS
      return socket.once('error', () => {
        this.#checkedUntilMs = Number.NEGATIVE_INFINITY
      })
    }
    // It ends by rejecting when the socket closes.
    this.#closeWhenDown(host, socket).catch(() => {})
    return socket
  }

  async #choose(): Promise<string> {
    const hosts = [...new Set([this.#current, ...this.hosts])]
    const chosen = new AbortController()
    const { signal } = chosen
    let previous: Promise<unknown> = Promise.resolve()
    const attempts = hosts.map((host) => {
      const attempt = previous.then(() => this.#check(host, signal))
      const delay = previous.then(() => this.modules.clock.sleep(NEXT_HOST_DELAY_MS, signal))
      // The next attempt begins after the delay, or as soon as this one fails.
      previous = Promise.race([attempt.then(() => delay), delay]).catch(() => {})
      return attempt
    })
    const ownAttempt = attempts[hosts.indexOf(this.hosts[0]!)]!
    // Once every manager has had the usual time, slow ones are awaited only if the context's own has not answered.
    const fallback = async (): Promise<string> => {
      await this.modules.clock.sleep(PROBE_TIMEOUT_MS + (hosts.length - 1) * NEXT_HOST_DELAY_MS, signal)
      return ownAttempt.catch((e: unknown) => (e instanceof ApiError ? this.hosts[0]! : Promise.any(attempts)))
    }
    try {
      return await Promise.race([Promise.any(attempts), fallback()])
    } catch (e) {
      const errors = (e as AggregateError).errors as Error[]
      // The context's own manager is up, and decides what it serves without a quorum.
      if (errors[hosts.indexOf(this.hosts[0]!)] instanceof ApiError) return this.hosts[0]!
      const lines = errors.map(({ message }, i) => `\n  ${hosts[i]}: ${message}`)
      throw new Error(`no manager is available:${lines.join('')}`)
    } finally {
      chosen.abort()
    }
  }

  /** A manager that refuses the user counts as available: the request then gets the reason. */
  async #check(host: string, signal: AbortSignal): Promise<string> {
    const { clock } = this.modules
    const startMs = clock.monotonic()
    const { status, Role, ID, message } = await this.#probe(host, SLOW_PROBE_TIMEOUT_MS, signal)
    if (status >= 500) throw new ApiError(message ?? `status ${status}`, status)
    if (clock.monotonic() - startMs > SLOW_ANSWER_MS) this.#slowHosts.add(host)
    if (host === this.hosts[0]) return host
    if (this.swarmId && ID !== this.swarmId) throw new Error(message ?? 'not used, since it is in another swarm')
    // An admin's `volume prune` or `swarm leave` must not reach another host than the one that was meant.
    if (
      (this.swarmId || Role === 'admin') &&
      !CLUSTER_COMMAND.test(this.command) &&
      !(await this.#isStack(host, signal)) &&
      !(await this.#isTask(host, signal))
    )
      throw new Error(
        `not used, since "shoal ${this.command}" may act on one host${this.swarmId ? `: choose it with shoal -H ${host}` : ''}${this.#container && '; a task, such as SERVICE.1, can be reached through any manager'}`,
      )
    return host
  }

  /** Whether the command's project is deployed, and has no containers on the manager, so that the command acts on its stack. */
  async #isStack(host: string, signal: AbortSignal): Promise<boolean> {
    if (this.#project === '') return false
    if (this.#taskHosts.has(host)) return true
    const path = `/shoal/stacks/${encodeURIComponent(this.#project)}/deployed`
    const { IsDeployed, HasContainers } = await this.#probe(host, SLOW_PROBE_TIMEOUT_MS, signal, path)
    if (IsDeployed && !HasContainers) this.#taskHosts.add(host)
    return this.#taskHosts.has(host)
  }

  /** Whether the manager takes the command's container for a task's, which is the same on every manager. */
  async #isTask(host: string, signal: AbortSignal): Promise<boolean> {
    if (this.#taskHosts.has(host)) return true
    if (!TASK_REFERENCE.test(this.#container)) return false
    const path = `/containers/${encodeURIComponent(this.#container)}/json`
    const { status, Config } = await this.#probe(host, SLOW_PROBE_TIMEOUT_MS, signal, path)
    // A task without a container has status 409, and one on a node that is down 503. The request then gets the reason.
    if ([409, 503].includes(status) || Config?.Labels?.['com.docker.swarm.task.id']) this.#taskHosts.add(host)
    return this.#taskHosts.has(host)
  }

  #probe(
    host: string,
    timeoutMs: number,
    signal: AbortSignal,
    // On the daemon's socket, whoami succeeds without a quorum, and even without a swarm.
    path = this.swarmId ? '/swarm' : '/shoal/whoami',
  ): Promise<ProbeResponse> {
    signal.throwIfAborted()
    return new Promise((resolve, reject) => {
      const createConnection = (): Socket => this.modules.dial(host) as Socket
      const probe = request({ path, createConnection, signal }, (response) => {
        json(response).then((body) => resolve({ ...(body as object), status: response.statusCode! }), reject)
      })
      const { clock } = this.modules
      const fail = (ms: number): void => void probe.destroy(new Error(`no answer in ${ms / 1000} s`))
      const answerTimer = clock.after(timeoutMs, () => fail(timeoutMs))
      // A busy host still accepts a TCP connection. ssh has a connect timeout of its own.
      const connectTimer = clock.after(PROBE_TIMEOUT_MS, () => probe.socket?.connecting && fail(PROBE_TIMEOUT_MS))
      probe
        .on('error', reject)
        .once('close', () => {
          answerTimer.cancel()
          connectTimer.cancel()
        })
        .end()
    })
  }

  /** A host that loses power closes no connection, so a request to it would wait for many minutes. */
  async #closeWhenDown(host: string, socket: Socket): Promise<void> {
    const closed = new AbortController()
    socket.once('close', () => closed.abort())
    for (;;) {
      const { bytesRead } = socket
      await this.modules.clock.sleep(IDLE_MS, closed.signal)
      if (socket.bytesRead > bytesRead) continue
      const timeoutMs = this.#slowHosts.has(host) ? SLOW_PROBE_TIMEOUT_MS : PROBE_TIMEOUT_MS
      await this.#probe(host, timeoutMs, closed.signal).catch((e: Error) => {
        if (socket.bytesRead === bytesRead)
          socket.destroy(new Error(`the manager has stopped answering, so the result is unknown: ${e.message}`))
      })
    }
  }
}
