import { AuditEvent, type Deployment, type DeploymentStep, StepAction } from '#proto'
import { newObjectId } from '../../../common/index.js'
import { appendEntries, logAuditEntry } from '../../audit/index.js'
import type { Transaction } from '../../store/index.js'
import type { DeploymentModules } from './contract.js'

/** A change that the leader makes for a deployment. */
export interface AuditedChange {
  /** As for a client's request: "service update". */
  readonly action: string
  readonly object: string
}

const VERBS: Readonly<Record<StepAction, readonly string[]>> = {
  [StepAction.STEP_KEEP]: [],
  [StepAction.STEP_CREATE]: ['create'],
  [StepAction.STEP_UPDATE]: ['update'],
  [StepAction.STEP_REPLACE]: ['remove', 'create'],
  [StepAction.STEP_REMOVE]: ['remove'],
}

export const changesOf = ({ action, name }: DeploymentStep): AuditedChange[] =>
  VERBS[action].map((verb) => ({ action: `service ${verb}`, object: name }))

/** `store.update`, with audit entries in the same transaction for the changes that `write` returns. */
export async function auditedUpdate(
  { store, clock, logger }: DeploymentModules,
  { stack, author, client }: Pick<Deployment, 'stack' | 'author' | 'client'>,
  write: (tx: Transaction) => readonly AuditedChange[],
): Promise<void> {
  const entryOf = (change: AuditedChange): AuditEvent =>
    AuditEvent.create({
      id: newObjectId(),
      timeMs: Math.floor(clock.now()),
      ...(client ?? { user: author || '@manager' }),
      ...change,
      stack,
      result: 'ok',
      status: change.action.endsWith(' create') ? 201 : 200,
    })
  const committed = await store.update((tx) => {
    const entries = write(tx).map(entryOf)
    appendEntries(tx, entries)
    return entries
  })
  for (const entry of committed) logAuditEntry(logger, entry)
}
