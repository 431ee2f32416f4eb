// The phases after a deployment's success: the wait for standbys, and the images that a failover needs.
import { DeploymentPhase, ImageQuery, type Node, NodeState, PhaseState, ProtectionState, type Volume } from '#proto'
import { failoverMaxLossMs, runInSlices, standbyIntervalMs } from '../../../common/index.js'
import { digestIn } from '../../../common/rules/backup-images.js'
import { imagesOfTask } from '../../../common/rules/task-images.js'
import { expectedLoss } from '../../failover/expected-loss.js'
import { BUSY_NODE_TIMEOUT_MS } from '../../images/options.js'
import { planSpareImages } from '../../images/spare-plan.js'
import { clusterMs, hostnameOf, isLostNode } from '../../objects/index.js'
import { phaseNamed } from '../../project-policy/index.js'
import { protectionContext, protectionOf } from '../../protection/index.js'
import type { ReadView } from '../../store/index.js'
import { findVolume, lacksDeployData, standbyStatus, volumeName } from '../../volume-model/index.js'
import { servicesOf } from '../stacks/steps.js'
import { failoverImages, isOnlyInSwarm, managerImages } from './kept-images.js'
import { askNode } from './nodes.js'
import type { ImageModules, PhaseContext, PhaseStep } from './phase-contract.js'
import { mountsOf } from './record.js'

/** How long the phase waits for a volume that is being armed, and for one with an obstacle, which may be from before it. In ms. */
const ARMING_TIMEOUT_MS = 4 * 60_000
const OBSTACLE_TIMEOUT_MS = 15_000

/** Returns the volumes and groups for which the stack's mounts ask for a standby, with those labels. */
function protectedVolumes(view: ReadView, stack: string): Map<Volume, Readonly<Record<string, string>>> {
  const mounts = servicesOf(view, stack).flatMap(({ spec }) => mountsOf(spec))
  return new Map(
    mounts.flatMap(({ source, volumeLabels }) => {
      const volume = standbyIntervalMs(volumeLabels) > 0 && findVolume(view, source)
      return volume ? [[volume, volumeLabels] as const] : []
    }),
  )
}

/** Returns the phases of a deployment that restores a project's data. Its services need none. */
export const phasesAfterRestore = (view: ReadView, stack: string): DeploymentPhase[] =>
  protectedVolumes(view, stack).size > 0 ? [DeploymentPhase.create({ name: 'standby' })] : []

/** Waits until each standby has its first copy, and is armed if its labels ask for that. */
export function advanceStandby({ tx, deployment }: PhaseContext): PhaseStep {
  const context = protectionContext({ view: tx, now: tx.now })
  const { startedAt } = phaseNamed(deployment, 'standby')!
  for (const [volume, labels] of protectedVolumes(tx, deployment.stack)) {
    const { state, reason, since, lostSince } = protectionOf(context, volume)
    const name = volumeName(volume)
    const waitedMs = clusterMs(tx.now) - Math.max(clusterMs(startedAt), clusterMs(since))
    const waiting = { state: PhaseState.PHASE_RUNNING, message: `Waiting for the standby of ${name}` }
    const status = standbyStatus(tx, volume)
    const isReceiving = status?.error === '' && !volume.standby?.failingSince
    if (deployment.dataRestore && lacksDeployData(tx, volume)) {
      const isUp = !isLostNode(tx.get('node', volume.standby!.nodeId))
      if (isUp && (isReceiving || waitedMs < OBSTACLE_TIMEOUT_MS)) return waiting
      const message = `the standby of ${name} still has the data from before the restore: see \`shoal status\``
      return { state: PhaseState.PHASE_FAILED, message }
    }
    if (state === ProtectionState.PROTECTION_PROTECTED) {
      // The forecast that follows the deploy says whether a failover is lossless.
      if (waitedMs < OBSTACLE_TIMEOUT_MS && expectedLoss(tx, volume).obstacles[0]?.type === 'catchingUp') return waiting
      continue
    }
    if (state === ProtectionState.PROTECTION_MANUAL && !failoverMaxLossMs(labels)) continue
    const isCopying = isReceiving && !status.hasSnapshot
    if (isCopying || waitedMs < (lostSince ? OBSTACLE_TIMEOUT_MS : ARMING_TIMEOUT_MS)) return waiting
    const message = lostSince
      ? `${name} is not protected: ${reason}`
      : `${name} is not protected yet, since ${reason}. That goes on by itself`
    return { state: PhaseState.PHASE_FAILED, message }
  }
  return { state: PhaseState.PHASE_SUCCEEDED, message: '' }
}

interface ImagesRequest {
  readonly stack: string
  readonly signal: AbortSignal
  readonly onProgress: (message: string) => Promise<void>
}

/** Asks the managers, standbys and nodes with spare copies of the stack's images to fetch them now. Returns what is still missing. */
export async function prepareFailoverImages(modules: ImageModules, request: ImagesRequest): Promise<string[]> {
  const { stack, signal, onProgress } = request
  const view = modules.store.view()
  const standbys = [...protectedVolumes(view, stack).keys()].flatMap(({ standby }) => standby ?? [])
  const { spares } = await runInSlices(planSpareImages(view), { clock: modules.clock })
  const withSpare = servicesOf(view, stack)
    .flatMap(({ spec }) => imagesOfTask(spec?.task))
    .filter((reference) => spares.has(reference) && isOnlyInSwarm(view, reference))
  const ready = view.list('node').filter(({ status }) => status?.state === NodeState.NODE_READY)
  const errors: string[] = []
  for (const reference of new Set([...(standbys.length > 0 ? failoverImages(view, stack) : []), ...withSpare])) {
    const [name] = reference.split('@')
    const { digest } = await modules.lookUpImage(reference)
    // No node has the image of a job that has never run.
    if (digest === '') continue
    const isOnManagers = managerImages(modules.store.view()).includes(reference)
    const spareId = withSpare.includes(reference) ? spares.get(reference) : undefined
    // The leader grants a worker its spare copy only after that worker's next poll.
    if (spareId) await modules.permitImage(reference, [spareId])
    const keeps = ({ id, managerStatus }: Node): boolean =>
      id === spareId ||
      (isOnManagers && managerStatus !== null) ||
      standbys.some((s) => s.nodeId === id && s.images.includes(reference))
    const lacking = await nodesWithout(modules, reference, ready.filter(keeps))
    if (lacking.length > 0) await onProgress(`Copying image ${name} to ${lacking.map(hostnameOf).join(', ')}`)
    const path = imageRoute(reference, digest)
    const fetchOn = (node: Node): Promise<string[]> =>
      askNode(modules, { nodeId: node.id, path, body: {}, signal }).then(
        () => [],
        ({ message }: Error) => [`image ${name} is not on ${hostnameOf(node)} yet: ${message}`],
      )
    errors.push(...(await Promise.all(lacking.map(fetchOn))).flat())
    signal.throwIfAborted()
  }
  return errors
}

/** Returns the route by which a node fetches an image from the other nodes. */
export const imageRoute = (reference: string, digest: string): string =>
  `/shoal/node/images?${new URLSearchParams({ reference, digest })}`

/** Returns those of the nodes that do not have the whole image. */
export async function nodesWithout(modules: ImageModules, reference: string, nodes: readonly Node[]): Promise<Node[]> {
  if (nodes.length === 0) return []
  const query = ImageQuery.create({ reference, digest: digestIn(reference) })
  const answers = await modules.queryNodesForImage(
    nodes.map(({ id }) => id),
    query,
    BUSY_NODE_TIMEOUT_MS,
  )
  return nodes.filter(({ id }) => !answers.some(({ nodeId, answer }) => nodeId === id && answer?.isWhole))
}
