// Decides whether a replacement could get its image.
import type { LocateImageRequest, NodeAnswer, Task, Volume } from '#proto'
import type { Reason } from '../../common/api/forecast.js'
import { splitDomain } from '../../common/image-reference.js'
import type { Steps } from '../../common/index.js'
import { digestIn } from '../../common/rules/backup-images.js'
import { isProjectFiles } from '../../common/rules/project-files.js'
import { imagesOfTask } from '../../common/rules/task-images.js'
import { planSpareImages } from '../images/spare-plan.js'
import { IMAGES_LABEL, resolveTag } from '../images/tag-resolution.js'
import { activeAddressJobs, hostnameOf, isGlobal } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { hostnames } from '../volume-model/index.js'
import { type Baseline, reason } from './baseline.js'
import type { Failure } from './failure.js'
import { locateServer, serverState } from './servers.js'

/** The answers of the nodes that have an image, by reference. */
export interface ImageLocations extends ReadonlyMap<string, readonly NodeAnswer[]> {
  /**
   * Why the registry does not serve an image, or "" if it does, by the reference of each image whose registry was
   * asked.
   */
  readonly registryErrors?: ReadonlyMap<string, string>
}

const registryOf = (reference: string): string => `https://${splitDomain(reference).domain}`

/** Whether the image's registry is outside the swarm, so that it cannot fail with a host. */
export const hasOutsideRegistry = (view: ReadView, reference: string): boolean =>
  locateServer(view, registryOf(reference)).type === 'outside'

/**
 * Returns a request for each image that a replacement may need. It names the nodes that should have the image. All nodes are
 * asked at once if its registry can fail with a host, or if several nodes fail together.
 */
export function* imageRequests({ view, services }: Baseline, failingCount = 1): Steps<LocateImageRequest[]> {
  const references = new Set(activeAddressJobs(view).flatMap(({ spec }) => imagesOfTask(spec?.task)))
  for (const { service, ready } of services)
    for (const spec of isGlobal(service) ? [] : [service.spec?.task, ...ready.map((task) => task.spec)]) {
      for (const reference of imagesOfTask(spec)) references.add(reference)
      yield
    }
  const { holders, spares } = yield* planSpareImages(view)
  const standbys = view.list('volume').flatMap(({ standby }) => standby ?? [])
  const expectedIds = (reference: string): string[] => [
    ...(holders.get(reference) ?? []),
    ...(spares.has(reference) ? [spares.get(reference)!] : []),
    ...standbys.flatMap(({ nodeId, images }) => (images.includes(reference) ? nodeId : [])),
  ]
  return [...references].map((reference) => ({
    reference,
    nodeIds: failingCount < 2 && hasOutsideRegistry(view, reference) ? [...new Set(expectedIds(reference))] : [],
  }))
}

/** The images that a replacement would pull from their registry, since no remaining node has them. */
export const registryPullReasons = (
  { lost, images }: Pick<Failure, 'lost'> & { readonly images: ImageLocations },
  task: Task,
): Reason[] =>
  imagesOfTask(task.spec)
    .filter((reference) => images.registryErrors?.get(reference) === '')
    .filter((reference) => images.get(reference)!.every(({ nodeId }) => lost.has(nodeId)))
    .map((reference) =>
      reason(
        'image_pull',
        `no other node has image ${reference.split('@')[0]} yet, so it depends on its registry`,
        `wait for the spare copy, which needs disk space on a second node, or run \`shoal image distribute ${reference}\``,
      ),
    )

/** The reasons why a replacement could not get its container's image, or one that it mounts. */
export const imageReasons = (failure: Failure, images: ImageLocations, task: Task): Reason[] =>
  imagesOfTask(task.spec).flatMap((reference) => reasonsForImage(failure, images, task, reference))

/** What a failover takes longer if the standby has to pull an image, in ms. It first asks the failed home for the layers. */
export const PULL_MS = 180_000

/** The images of a replacement that its node should have as a standby, and lacks so far. */
export function unpulledImageReasons(
  { view, images }: Pick<Failure, 'view'> & { readonly images: ImageLocations },
  task: Task,
  volumes: readonly Volume[],
): Reason[] {
  const wanted = volumes.flatMap(({ standby }) => (standby?.nodeId === task.nodeId ? standby.images : []))
  return imagesOfTask(task.spec)
    .filter(
      (reference) => wanted.includes(reference) && !images.get(reference)?.some(({ nodeId }) => nodeId === task.nodeId),
    )
    .map((reference) =>
      reason(
        'image_pull',
        `the standby ${hostnameOf(view.get('node', task.nodeId)!)} does not have image ${reference.split('@')[0]} yet, and would pull it first`,
        `wait until it has pulled the image, or run \`shoal image distribute ${reference}\``,
      ),
    )
}

function reasonsForImage({ view, lost }: Failure, images: ImageLocations, task: Task, reference: string): Reason[] {
  const answers = images.get(reference) ?? []
  const isPublished = answers.some(({ answer }) => answer?.isPublished)
  const error = images.registryErrors?.get(reference)
  const refusal = error ? `its registry does not serve it (${error})` : null
  const registry = isPublished
    ? (registryObstacle({ view, lost }, reference) ?? refusal)
    : 'no registry is known to have it'
  if (registry === null) return []
  const left = answers.filter(({ nodeId }) => !lost.has(nodeId))
  if (digestIn(reference) ? left.length > 0 : resolveTag(view, task, left)) return []
  const holders = hostnames(answers.flatMap(({ nodeId }) => lost.get(nodeId) ?? []))
  const where =
    left.length > 0
      ? `would be left only on workers without the label ${IMAGES_LABEL}=trusted`
      : holders
        ? `is only on ${holders}`
        : 'was reported by no node'
  if (isProjectFiles(reference))
    return [
      reason(
        'image',
        `the image of its project files ${reference.split(':')[0]} ${where}`,
        holders ? `run \`shoal image distribute ${reference}\`` : 'run `shoal deploy` again',
      ),
    ]
  return [
    reason(
      'image',
      `image ${reference.split('@')[0]} ${where}, and ${registry}`,
      `run \`shoal image distribute ${reference}\`, or ${registry === refusal ? 'check the registry and `shoal swarm logins`' : 'use a registry outside the swarm'}`,
    ),
  ]
}

/** Returns why an image that no node has could not be pulled after the failure; empty if its registry stays up. */
export function registryReasons(failure: Failure, reference: string): Reason[] {
  const obstacle = registryObstacle(failure, reference)
  if (obstacle === null) return []
  return [
    reason(
      'image',
      `image ${reference.split('@')[0]} is on no node, and ${obstacle}`,
      'use a registry outside the swarm',
    ),
  ]
}

function registryObstacle(failure: Pick<Failure, 'view' | 'lost'>, reference: string): string | null {
  switch (serverState(failure, registryOf(reference))) {
    case 'up':
      return null
    case 'down':
      return 'its registry would be down too'
    case 'unknown':
      return 'its registry is not known to be reachable from other nodes'
  }
}
