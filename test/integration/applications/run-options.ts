import { join } from 'node:path'
import type { StepName } from './selection.js'

/** What the soak passes to the process that runs the steps of one application. */
export interface RunOptions {
  readonly application: string
  /** The steps to test, without their setup. */
  readonly steps: readonly StepName[]
  /** The name of a lab that is up. */
  readonly lab: string
  /** An empty directory for checkouts. */
  readonly scratch: string
  readonly logDirectory: string
}

/** The file in which that process leaves its `StepResult`s. */
export const resultsFile = ({ logDirectory }: RunOptions): string => join(logDirectory, 'results.json')
