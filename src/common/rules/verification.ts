// The state of a task that a verified update has created (docs/internals/verification.md). Pure.
import { type Task, VerificationState } from '#proto'

/** How long a page may have an error while no visitor gets it, in ms. */
export const HIDDEN_ERROR_MS = 30_000

/** Whether the task's update has yet to let it serve. Only the managers go by that, and not the task's node. */
export const isUnverified = ({ verification }: Pick<Task, 'verification'>): boolean =>
  Boolean(verification) && verification!.state !== VerificationState.VERIFICATION_PASSED

/** Says why a running task that is not verified gets no visitors. */
export const verificationText = ({ verification }: Pick<Task, 'verification'>): string =>
  verification?.message || 'its pages have not been requested yet'
