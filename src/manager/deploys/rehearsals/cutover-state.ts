// Changes the stored state of a cutover. Pure.
import type { Cutover, CutoverState, Deployment, Volume, VolumeCutover } from '#proto'
import { equal } from '../../objects/index.js'
import type { ReadView, Transaction } from '../../store/index.js'
import { findVolume } from '../../volume-model/index.js'
import { withRehearsal } from './rehearsal-result.js'

/** Returns the deployment with a changed cutover. */
export const withCutover = (deployment: Deployment, change: Partial<Cutover>): Deployment =>
  withRehearsal(deployment, { cutover: { ...deployment.project!.rehearsal!.cutover!, ...change } })

/** Returns the deployment with its cutover in another state. */
export const withState = (tx: Transaction, deployment: Deployment, state: CutoverState): Deployment =>
  withCutover(deployment, { state, since: tx.now })

/** The volumes of a deployment's cutover that still exist. */
export const volumesOf = (view: ReadView, { project }: Deployment): Volume[] =>
  (project?.rehearsal?.cutover?.volumes ?? []).flatMap(({ name }) => findVolume(view, name) ?? [])

/** Tells the homes and standbys of a cutover's volumes what to do. */
export function markVolumes(tx: Transaction, deployment: Deployment, cutover: VolumeCutover | null): void {
  for (const volume of volumesOf(tx, deployment))
    if (!equal(volume.cutover, cutover)) tx.update('volume', { ...volume, cutover })
}
