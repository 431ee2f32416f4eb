// The advice to roll a stack back with its data, as the command and the alerts give it.
import { type RemedyStep, step } from './remedy.js'

/** The step for a revision that has a restore point. */
export const dataRollbackStep = (stack: string, revision: number): RemedyStep => ({
  ...step`if the deploy has damaged data, this returns to the data from before it, and discards the writes since then: shoal stack rollback --with-data ${stack} ${revision}`,
  discards: 'the writes since then',
})
