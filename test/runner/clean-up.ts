// Removes what a soak or a benchmark has left when it has failed or was killed.
import { existsSync, globSync, readdirSync, readFileSync } from 'node:fs'
import { systemClock } from '../../src/common/index.js'
import { Lab } from '../../src/lab/index.js'
import { signalAll } from '../../src/lab/kernel.js'
import { LABS_DIR } from '../../src/lab/plan.js'
import { isAlive, type ProcessId, processId } from '../../src/lab/record.js'

/** A process that creates a lab runs for longer than this. */
const SAMPLE_MS = 250

/** Kills a process group and the other processes, and removes the labs that its leader or one of those has created. */
export async function cleanUp(leader: ProcessId, others: readonly ProcessId[] = []): Promise<void> {
  signalAll([-leader.pid, ...others.filter(isAlive).map(({ pid }) => pid)], 'SIGKILL')
  // Only root has labs.
  if (process.getuid?.() !== 0 || !existsSync(LABS_DIR)) return
  for (const name of readdirSync(LABS_DIR)) {
    const lab = name.startsWith('.') ? null : Lab.find(name, systemClock)
    const creator = lab?.record.creator
    if ([leader, ...others].some(({ pid, startTicks }) => pid === creator?.pid && startTicks === creator.startTicks))
      await lab!.down()
  }
}

/** Tracks the leader of a process group and its descendants, also those that leave the group or outlive their parent. */
export class ProcessTree {
  readonly #seen = new Map<number, ProcessId>()
  readonly #timer = setInterval(() => this.#sample(), SAMPLE_MS)

  constructor(private readonly leader: ProcessId) {}

  /** Asks the process group to end. */
  terminate(): void {
    this.#sample()
    signalAll([-this.leader.pid], 'SIGTERM')
  }

  cleanUp(): Promise<void> {
    clearInterval(this.#timer)
    this.#sample()
    return cleanUp(this.leader, [...this.#seen.values()])
  }

  #sample(): void {
    if (isAlive(this.leader)) this.#add(this.leader.pid)
  }

  #add(pid: number): void {
    const id = processId(pid)
    if (!isAlive(id)) return
    this.#seen.set(pid, id)
    for (const child of childrenOf(pid)) this.#add(child)
  }
}

function childrenOf(pid: number): number[] {
  return globSync(`/proc/${pid}/task/*/children`).flatMap((file) => {
    try {
      return (readFileSync(file, 'utf8').match(/\d+/g) ?? []).map(Number)
    } catch {
      return [] // the thread has exited
    }
  })
}
