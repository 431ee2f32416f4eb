import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type LogDeletions, type LogGap, type LogOrigin, LogPolicy } from '#proto'
import {
  type Clock,
  type Logger,
  makeDurableDirectory,
  parseWithChecksum,
  replaceFile,
  stringifyWithChecksum,
} from '../../common/index.js'
import { GAPS_MAX } from './options.js'

/** A deletion of a service's lines, with its time on the leader's clock and on this node's. */
interface Deletion {
  readonly timeMs: number
  readonly localMs: number
}

interface StateFile {
  readonly policy: LogPolicy
  readonly deletions: readonly (readonly [string, Deletion])[]
  readonly gaps: LogGap[]
}

const NO_DELETION: Deletion = { timeMs: 0, localMs: 0 }

const isSameSource = (a: LogOrigin, b: LogOrigin): boolean => a.nodeId === b.nodeId && a.service!.id === b.service!.id

/** What a node knows beside its segments. It is saved, so that a node that restarts without managers goes on collecting. */
export class RetentionState {
  /** Null until the leader has sent one. Nothing is collected or expires then. */
  policy: LogPolicy | null = null
  gaps: LogGap[] = []
  /** By service name. */
  #deletions = new Map<string, Deletion>()
  /** A manager's wall clock minus this node's monotonic clock, in ms. */
  #managerOffsetMs: number | null = null
  #saved = ''
  readonly #path: string

  constructor(
    private readonly dir: string,
    private readonly modules: { readonly clock: Clock; readonly logger: Logger },
  ) {
    this.#path = join(dir, 'state.json')
  }

  get isEnabled(): boolean {
    return (this.policy?.retentionMs ?? 0) > 0
  }

  /** Lines before this time have expired. A manager's clock must agree, so that one clock's jump deletes nothing. */
  get expiredMs(): number {
    const { clock } = this.modules
    if (!this.policy || this.#managerOffsetMs === null) return 0
    return Math.min(clock.now(), clock.monotonic() + this.#managerOffsetMs) - this.policy.retentionMs
  }

  deletionOf({ service }: LogOrigin): Deletion {
    return this.#deletions.get(service!.name) ?? NO_DELETION
  }

  /** Takes a manager's time and deletions. Returns the names of the services that have a new one. */
  addDeletions({ deletions, nowMs }: LogDeletions): string[] {
    const { clock } = this.modules
    this.#managerOffsetMs = nowMs - clock.monotonic()
    const added = deletions.filter(({ service, timeMs }) => timeMs > (this.#deletions.get(service)?.timeMs ?? 0))
    for (const { service, timeMs } of added) {
      this.#deletions.set(service, { timeMs, localMs: clock.now() - Math.max(0, nowMs - timeMs) })
      this.gaps = this.gaps.filter(({ origin }) => origin!.service!.name !== service)
    }
    return added.map(({ service }) => service)
  }

  /** The gap that evictions have left in the lines of this service and node. */
  evictionOf(origin: LogOrigin): LogGap | undefined {
    return this.gaps.find((gap) => gap.evictedSegmentId !== '' && isSameSource(gap.origin!, origin))
  }

  addGap(gap: LogGap): void {
    const earlier = gap.evictedSegmentId === '' ? undefined : this.evictionOf(gap.origin!)
    const latest = earlier && earlier.untilMs > gap.untilMs ? earlier : gap
    // A line from a clock that was ahead must not make the node refuse copies until then.
    const untilMs = Math.min(latest.untilMs, this.modules.clock.now())
    const merged = { ...latest, untilMs, fromMs: Math.min(untilMs, gap.fromMs, earlier?.fromMs ?? untilMs) }
    this.gaps = [...this.gaps.filter((other) => other !== earlier), merged].slice(-GAPS_MAX)
  }

  async load(): Promise<void> {
    try {
      this.#saved = await readFile(this.#path, 'utf8')
      const { policy, deletions, gaps } = parseWithChecksum<StateFile>(this.#saved)
      this.policy = LogPolicy.create(policy)
      this.#deletions = new Map(deletions)
      this.gaps = gaps
    } catch (caught) {
      if ((caught as NodeJS.ErrnoException).code === 'ENOENT') return
      this.modules.logger.warn('failed to read the state of log retention; the leader will send it again', {
        file: this.#path,
        error: String(caught),
      })
    }
  }

  /** Writes the file if something has changed. */
  async save(): Promise<void> {
    if (!this.policy) return
    const { expiredMs } = this
    this.gaps = this.gaps.filter(({ untilMs }) => this.isEnabled && untilMs >= expiredMs)
    const file: StateFile = { policy: this.policy, deletions: [...this.#deletions], gaps: this.gaps }
    const text = stringifyWithChecksum(file)
    if (text === this.#saved) return
    await makeDurableDirectory(this.dir)
    await replaceFile(this.#path, text)
    this.#saved = text
  }

  /** Forgets everything, when the node leaves its swarm. */
  clear(): void {
    this.policy = null
    this.gaps = []
    this.#deletions.clear()
    this.#saved = ''
  }
}
