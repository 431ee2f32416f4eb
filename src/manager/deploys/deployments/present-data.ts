// Stores the releases of a project's data (docs/internals/deployments.md, "The release of the data").
import type { ProjectRecord } from '#proto'
import { equal, isDeploying, millis } from '../../objects/index.js'
import { appliedRestores } from '../../project-policy/index.js'
import { projectData } from '../../releases/index.js'
import type { ReadView, Transaction } from '../../store/index.js'

/** Returns the project's record with the present releases of its data; null if it has those already. */
export function withPresentData(view: ReadView, stack: string, nowMs: number): ProjectRecord | null {
  const record = view.get('projectRecord', stack)
  if (!record || record.copy) return null
  const ended = appliedRestores(view, stack).filter(({ deploymentId }) => {
    const deployment = view.get('deployment', deploymentId)
    return deployment ? !isDeploying(deployment) : deploymentId === ''
  })
  const present = projectData(view, stack, nowMs)
  const data = { ...present, restores: present.restores.filter((restore) => !ended.includes(restore)) }
  return equal(data, record.data) || (!record.data && data.volumes.length === 0) ? null : { ...record, data }
}

/** Stores the present releases of a project's data. */
export function storePresentData(tx: Transaction, stack: string): void {
  const record = withPresentData(tx, stack, Math.floor(millis(tx.now)))
  if (record) tx.update('projectRecord', record)
}
