// The transactions in which the leader advances a deployment.
import { type Caller, type Deployment, PhaseState } from '#proto'
import type { PhaseName } from '../../../common/api/project-plan.js'
import { newObjectId } from '../../../common/index.js'
import { callerNamed } from '../../access/index.js'
import { equal } from '../../objects/index.js'
import { activeCutover, phaseNamed } from '../../project-policy/index.js'
import { requireStack } from '../../stack-policy/index.js'
import type { ReadView, Store, Transaction } from '../../store/index.js'
import type { PhaseContext, PhaseStep } from '../projects/phase-contract.js'
import { isOpen, withPhase } from '../projects/phases.js'
import type { DeploymentModules } from '../stacks/contract.js'
import { updateWithSpecs } from '../stacks/revision-specs.js'
import { specsOf } from '../stacks/revisions.js'

/** Whether the deployment and its cutover are still in these states. A client can change them between a decision and its writes. */
export function isUnchanged(view: ReadView, deployment: Deployment): boolean {
  const stored = view.get('deployment', deployment.id)
  return stored?.state === deployment.state && activeCutover(stored)?.state === activeCutover(deployment)?.state
}

/**
 * Runs a write unless the deployment has changed its state. It also stores the specifications that a revision of the
 * stack would need.
 */
export const updateIfUnchanged = (
  store: Store,
  deployment: Deployment,
  write: (tx: Transaction) => unknown,
): Promise<void> =>
  updateWithSpecs(store, specsOf(store.view(), deployment.stack), (tx) => {
    if (isUnchanged(tx, deployment)) write(tx)
  })

/** Stores the progress of a phase, unless the phase has ended. */
export function updatePhase(
  modules: DeploymentModules,
  id: string,
  name: PhaseName,
  step: (context: PhaseContext) => PhaseStep,
): Promise<void> {
  return modules.store.update((tx) => {
    const deployment = tx.get('deployment', id)
    const phase = deployment && phaseNamed(deployment, name)
    if (!phase || !isOpen(phase)) return
    const caller = (): Caller | null => callerOf(modules, tx, deployment)
    const { project, ...change } = step({ tx, deployment, caller, newId: newObjectId })
    const changed = { ...deployment, project: { ...deployment.project!, ...project } }
    const startedAt = change.state === PhaseState.PHASE_PENDING ? null : (phase.startedAt ?? tx.now)
    const next = withPhase(changed, name, { ...change, startedAt })
    if (!equal(next, deployment)) tx.update('deployment', next)
  })
}

/** Returns the deployment's user with the rights that they have now. @throws if they may no longer deploy the stack */
export function callerOf({ clock }: DeploymentModules, view: ReadView, { author, stack }: Deployment): Caller | null {
  const caller = author === '' ? null : callerNamed(view, author, clock.now())
  requireStack(caller, stack)
  return caller
}
