import type { ReadView } from '../store/index.js'

/** What a problem is about. */
export interface Subject {
  readonly type: 'swarm' | 'node' | 'service' | 'container' | 'volume' | 'domain'
  /** The name that users know; "" for the swarm. */
  readonly name: string
}

/** Something that needs an operator's attention. Kind and subject identify it for as long as it lasts. */
export interface Problem {
  /** Stable, in snake case, and from a bounded set, since it is a metric label: "node_down". */
  readonly kind: string
  readonly subject: Subject
  /** What is wrong, as one line that follows the subject: "is down: heartbeat failure". */
  readonly cause: string
  /** What to do, with the command if there is one. */
  readonly remedy: string
  /** When it began, in ms since the epoch, if the store has that. Otherwise the time of its first observation counts. */
  readonly sinceMs?: number
}

/** Finds one component's problems in the store. Pure; its cost must not grow with the task history. */
export type ProblemRule = (view: ReadView, nowMs: number) => readonly Problem[]
