import { type Rng, seededRng } from '../../src/common/index.js'
import type { Logger } from '../../src/common/log.js'
import type { Message, MessageType } from '../../src/raft/core/index.js'
import { LOST_ENTRIES_WARNING } from '../../src/raft/node-lost-entries.js'
import { Checker } from './checker.js'
import { mix } from './machine.js'
import { SimulatedNetwork } from './network.js'
import { FAULT_KINDS, type FaultKind, type SimulationOptions } from './plan.js'
import { VirtualTime } from './virtual-time.js'

/** What all parts of a run share: time, chance, the network, and the place where violations are kept. */
export class Stage {
  readonly time = new VirtualTime()
  readonly rng: Rng
  readonly network: SimulatedNetwork
  readonly checker = new Checker()
  /** Members at the beginning. */
  readonly members: number
  readonly enabled: ReadonlySet<FaultKind>
  readonly logger: Logger
  /** No new faults come, and clients ask for nothing more. */
  isHealing = false
  /** Of all that happened. */
  hash = 0
  /** The first violation; it ends the run. */
  error: unknown = null

  constructor(readonly options: SimulationOptions) {
    this.rng = seededRng(options.seed)
    this.network = new SimulatedNetwork(this.time, this.rng)
    this.members = options.members ?? (this.rng.random() < 0.6 ? 3 : 5)
    const drawn = FAULT_KINDS.filter(() => this.rng.random() < 0.5)
    this.enabled = new Set(options.faults ?? drawn)
    this.#plant()
    this.logger = this.#traceLogger('')
  }

  #plant(): void {
    const { plant } = this.options
    const sometimes = (m: Message, type: MessageType, change: Partial<Message>): Message =>
      m.type === type && this.rng.random() < 0.05 ? { ...m, ...change } : m
    const { network } = this
    if (plant === 'changedEntry')
      network.distort = (m) =>
        sometimes(m, 'MsgApp', {
          entries: m.entries.map((e) => (e.type === 'normal' ? { ...e, data: new Uint8Array(0) } : e)),
        })
    if (plant === 'grantedVote')
      network.distort = (m) =>
        m.type === 'MsgVoteResp' ? { ...m, reject: false } : m.type === 'MsgPreVoteResp' ? { ...m, reject: false } : m
    if (plant === 'acknowledgedAhead')
      network.distort = (m) => sometimes(m, 'MsgAppResp', { index: m.index + 1, reject: false })
    if (plant === 'committedAhead') network.distort = (m) => sometimes(m, 'MsgHeartbeat', { commit: m.commit + 1 })
    network.losePieces = plant === 'lostSnapshotPiece'
  }

  note(text: string): void {
    this.hash = mix(this.hash, `${this.time.now} ${text}`)
    this.options.trace?.(`${this.time.now.toFixed(1)} ${text}`)
  }

  /** A violation inside a callback of the member must reach the run, not be taken for a failure of the member. */
  guard(check: () => void): void {
    try {
      check()
    } catch (e) {
      this.error ??= e
    }
  }

  #traceLogger(name: string): Logger {
    const line = (text: string, fields?: object): void =>
      this.options.trace?.(`${this.time.now.toFixed(1)} ${name} ${text} ${fields ? JSON.stringify(fields) : ''}`)
    return {
      debug: line,
      info: line,
      warn: (text, fields) => {
        line(text, fields)
        // No disk is restored in these runs, so the recovery would hide a lost write.
        if (text === LOST_ENTRIES_WARNING) this.error ??= new Error(`${name}: ${text}`)
      },
      error: line,
      child: (f) => this.#traceLogger(`${name} ${Object.values(f).join(' ')}`),
    }
  }
}
