// What the commands that wait for the cluster have in common.

import { ApiError, type CallOptions, type EngineClient } from '../common/api/engine-client.js'
import type { NodeJson } from '../common/api/node.js'
import { type Clock, systemClock } from '../common/clock.js'
import { goDuration } from '../common/duration.js'
import { Exit } from '../common/exit.js'
import { someOf } from '../common/list-of.js'
import { printable } from '../common/printable.js'

/** How long the managers may be unavailable, as in an election or a restart, before a command stops waiting, in ms. */
const UNAVAILABLE_MAX_MS = 60_000
const RETRY_DELAY_MS = 500
/** How long a command waits for a node that is down, in ms. It may be about to return. */
export const DOWN_NODE_TIMEOUT_MS = 30_000
/** After this time without progress a command says what it waits for, in ms. */
export const NOTICE_DELAY_MS = 3000
/** After this time without output a deploy says that it is still in progress, in ms. */
export const SILENCE_MAX_MS = 60_000
/** How many nodes or tasks a message names. */
const NAMES_MAX = 5

export const isDown = (node: NodeJson): boolean => node.Status?.State === 'down'
export const hostnameOf = (node: NodeJson): string => printable(node.Description?.Hostname || node.ID)

/** "a, b, c, d, e and 2 more". */
export const nameList = (names: readonly string[]): string => someOf(names, NAMES_MAX)

/** A time that a command has waited, in whole seconds: "2m0s". */
export const elapsedText = (ms: number): string => goDuration(Math.round(ms / 1000) * 1e9)

/** "node w1 is down". */
export const downText = (nodes: readonly NodeJson[]): string =>
  `${nodes.length === 1 ? 'node' : 'nodes'} ${nameList(nodes.map(hostnameOf))} ${nodes.length === 1 ? 'is' : 'are'} down`

/** Reads the cluster's state for a command that waits. A change of leader does not make the command fail. */
export class Poller {
  constructor(
    private readonly api: Pick<EngineClient, 'get'>,
    /** Prints a line about the wait. */
    readonly notify: (line: string) => void,
    readonly clock: Clock = systemClock,
    private readonly unavailableMaxMs: number = UNAVAILABLE_MAX_MS,
  ) {}

  /** @throws ApiError if the request is refused; Exit if no manager has answered in time */
  async get<T>(path: string, query?: CallOptions['query']): Promise<T> {
    const deadlineMs = this.clock.monotonic() + this.unavailableMaxMs
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.#before(deadlineMs, this.api.get<T>(path, query))
      } catch (e) {
        if (!(e instanceof ApiError) || (e.status !== 0 && e.status < 500)) throw e
        if (this.clock.monotonic() + RETRY_DELAY_MS >= deadlineMs)
          throw new Exit(1, `${e.message}\nthe result is unknown, and the change may go on: see shoal status`)
        if (attempt === 1) this.notify(`waiting for the managers: ${e.message}`)
        await this.clock.sleep(RETRY_DELAY_MS)
      }
    }
  }

  async downNodes(): Promise<NodeJson[]> {
    return (await this.get<NodeJson[]>('/nodes')).filter(isDown)
  }

  /** A connection to a host that has died is not closed. */
  #before<T>(deadlineMs: number, answer: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const timer = this.clock.after(deadlineMs - this.clock.monotonic(), () =>
        reject(new ApiError(`the daemon has not answered for ${this.unavailableMaxMs / 1000} s`, 0)),
      )
      void answer.then(resolve, reject).finally(() => timer.cancel())
    })
  }
}

/** A poller that prints its notices to standard error. */
export const pollerFor = (api: Pick<EngineClient, 'get'>, cli: { err(text: string): void }): Poller =>
  new Poller(api, (line) => cli.err(`${line}\n`))

/** Measures how long a value has been the same. */
export class Stopwatch {
  #value = ''
  #sinceMs = 0

  /** To be called with every poll. Returns 0 for the value "". */
  elapsedMs(value: string, nowMs: number): number {
    if (value !== this.#value || value === '') this.#sinceMs = nowMs
    this.#value = value
    return nowMs - this.#sinceMs
  }
}
