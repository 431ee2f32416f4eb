// exercise.json: the exercise that a lab was prepared for.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { replaceFile } from '../../common/durable-file.js'
import type { LabPlan } from '../plan.js'

const FORMAT = 1

export interface Progress {
  readonly file: string
  /** The names of the exercise's hosts and stacks. Any others are the user's. */
  readonly hosts: readonly string[]
  readonly stacks: readonly string[]
  /** When the setup ended. Absent until it has succeeded. */
  readonly startMs?: number
  /** Reached goals that stay so. */
  readonly remembered: readonly string[]
}

const fileOf = ({ dir }: LabPlan): string => join(dir, 'exercise.json')

/** Null for a lab without an exercise that this version can read. Such a lab is only replaced after a question. */
export function readProgress(plan: LabPlan): Progress | null {
  try {
    const stored = JSON.parse(readFileSync(fileOf(plan), 'utf8')) as Progress & { format: number }
    return stored.format === FORMAT ? stored : null
  } catch {
    return null
  }
}

export const writeProgress = (plan: LabPlan, progress: Progress): Promise<void> =>
  replaceFile(fileOf(plan), JSON.stringify({ ...progress, format: FORMAT }, null, 1))
