import {
  BackupImage,
  NodeState,
  type RevisionSpec,
  type Service,
  type ServiceSpec,
  type StackRevision,
  type Task,
} from '#proto'
import { Limiter } from '../../common/index.js'
import { digestIn, parseImageKey } from '../../common/rules/backup-images.js'
import { imagesOfTask, registryAuthFor } from '../../common/rules/task-images.js'
import { hostnameOf, isTerminal, isWanted, retainedSpecs } from '../objects/index.js'
import { retainedProjectFiles } from '../project-policy/index.js'
import type { ReadView } from '../store/index.js'
import { IMAGE_LOOKUPS_MAX } from './options.js'

/** Asks all nodes for the image that they have under a name. The digest is "" if none has it. */
export type ImageLookup = (reference: string) => Promise<{ readonly digest: string; readonly isPublished: boolean }>

/**
 * The images of services, their tasks and the `retained` specifications, and `projectFiles`, each once. Those that no current specification has come first.
 * After two failed updates, only the tasks name the version that works, and they restart with it. Pure.
 */
export function serviceImages(
  services: readonly Service[],
  tasks: readonly Task[],
  retained: readonly ServiceSpec[] = [],
  projectFiles: readonly string[] = [],
): BackupImage[] {
  const images = new Map<string, BackupImage>()
  const current = new Set(services.flatMap((s) => (s.pendingDelete ? [] : s.spec!)))
  for (const spec of new Set([...current, ...retained]))
    for (const reference of imagesOfTask(spec.task)) {
      const login = registryAuthFor(spec.task, reference)
      const image = images.get(reference) ?? BackupImage.create({ reference, digest: digestIn(reference) })
      images.set(reference, {
        ...image,
        services: current.has(spec) ? [...image.services, spec.annotations?.name ?? ''] : image.services,
        registryAuth: (current.has(spec) && login) || image.registryAuth || login,
      })
    }
  const addMissing = (reference: string, registryAuth: string): void => {
    if (!images.has(reference))
      images.set(reference, BackupImage.create({ reference, digest: digestIn(reference), registryAuth }))
  }
  const serviceIds = new Set(services.flatMap(({ id, pendingDelete }) => (pendingDelete ? [] : id)))
  for (const task of tasks) {
    if (!serviceIds.has(task.serviceId) || !isWanted(task) || isTerminal(task)) continue
    for (const reference of imagesOfTask(task.spec)) addMissing(reference, registryAuthFor(task.spec, reference))
  }
  for (const reference of projectFiles) addMissing(reference, '')
  return [...images.values()].sort((a, b) => Math.sign(a.services.length) - Math.sign(b.services.length))
}

/** The images of the cluster's services, with what the nodes know of them. */
export function locateImages(view: ReadView, lookUp: ImageLookup): Promise<BackupImage[]> {
  const lookups = new Limiter(IMAGE_LOOKUPS_MAX)
  const absent = view.list('node').filter((node) => node.status?.state !== NodeState.NODE_READY)
  const locate = async (image: BackupImage): Promise<BackupImage> => {
    const { reference } = image
    const { digest, isPublished } = await lookUp(reference)
    if (digest !== '') return { ...image, digest, isPublished, isOnNode: true }
    const holder = absent.find(({ id }) =>
      view.tasksOfNode(id).some((task) => imagesOfTask(task.spec).includes(reference) && task.status?.container),
    )
    return { ...image, downHostname: holder ? hostnameOf(holder) : '' }
  }
  // After a failed lookup, the node that saves the image looks for it again, and reports the error.
  const locateOrRetry = (image: BackupImage): Promise<BackupImage> =>
    lookups.run(() => locate(image)).catch(() => ({ ...image, isOnNode: true }))
  const images = serviceImages(view.list('service'), view.list('task'), retainedSpecs(view), retainedProjectFiles(view))
  return Promise.all(images.map(locateOrRetry))
}

/** The images for a rebuild. `keys`: those in the state's snapshot, which say what tags stood for at that time. */
export function savedImages(
  services: readonly Service[],
  keys: readonly string[],
  tasks: readonly Task[] = [],
  revisions: readonly StackRevision[] = [],
  specs: readonly RevisionSpec[] = [],
): BackupImage[] {
  const tables: Readonly<Record<string, unknown>> = { service: services, stackRevision: revisions, revisionSpec: specs }
  const view = { list: ((kind: string) => tables[kind] ?? []) as ReadView['list'] }
  return serviceImages(services, tasks, retainedSpecs(view), retainedProjectFiles(view)).map((image) => {
    const key = keys.find((k) => k.startsWith(`${image.reference}#`))
    return key ? { ...image, digest: parseImageKey(key).digest } : image
  })
}

/**
 * Divides the images of a rebuild into those that tasks start from, and those that only a rollback needs. An image that no
 * current specification has gets its tag only if that is free, so the latest of them come first. Pure.
 */
export function inLoadOrder(
  all: readonly BackupImage[],
  services: readonly Service[],
  tasks: readonly Task[],
): { readonly images: readonly BackupImage[]; readonly olderImages: readonly BackupImage[] } {
  const needed = new Set(serviceImages(services, tasks).map(({ reference }) => reference))
  return {
    images: all.filter(({ reference }) => needed.has(reference)),
    olderImages: all.filter(({ reference }) => !needed.has(reference)).reverse(),
  }
}
