// Which images a deployer's stack may run, mount, read and build from (docs/reference/deployers.md, "Images").
import type { Caller, ServiceSpec } from '#proto'
import { splitTag } from '../../common/image-reference.js'
import { forbidden } from '../../common/index.js'
import { digestIn } from '../../common/rules/backup-images.js'
import {
  foreignImageMessage,
  mayBeImageId,
  stackImagePrefix,
  stackOfImage,
  unambiguousImageName,
} from '../../common/rules/stack-image.js'
import { imagesOfTask } from '../../common/rules/task-images.js'
import { fullTag } from '../images/stored-tags.js'
import { stackOf } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { mayDeploy } from './caller.js'
import type { ServiceContext } from './context.js'
import { allowCommand, isNameGranted } from './grants.js'
import { asConflicts, type Denial, denied, needsGrant, shown } from './scope.js'
import { listStacks } from './stack-names.js'

/** An image that a deployer names for a stack. */
export interface ImageUse {
  readonly stack: string
  readonly reference: string
  /** The project that the host's image of this name was built for, if no registry has that image. */
  readonly builtFor?: string | undefined
}

/** Why a stack may not use an image. `owner` is absent for an ID. */
type ImageDenial = Denial & { readonly owner?: string }

/** Returns the stack that an image is named after, or was built for in the cluster. Null for others, such as a registry's. */
export function imageOwner(view: ReadView, reference: string): string | null {
  const named = stackOfImage(reference)
  if (named !== null) return named
  const digest = digestIn(reference)
  const tag = view.get('imageTag', fullTag(reference))
  return tag && (!digest || digest === tag.digest) ? stackOfProject(view, tag.project) : null
}

/**
 * Decides whether a stack may use an image. Every task, mount, hook, route and build of a deployer passes through it. It
 * refuses whatever a node could take for an ID, so the node finds an image only by the name that was checked.
 */
export function imageDenials(view: ReadView, { stack, reference, builtFor = '' }: ImageUse): ImageDenial[] {
  const conflict = `image ${reference}`
  if (mayBeImageId(reference)) return asConflicts(conflict, denied(idReason(reference)))
  const named = stackOfImage(reference)
  if (named !== null && named !== stack)
    return [{ owner: named, reason: `it belongs to stack ${shown(named)}: load it as ${stackImagePrefix(stack)}/NAME` }]
  const owners =
    named === null ? [imageOwner(view, reference), stackOfProject(view, builtFor)].filter((s) => s !== null) : []
  const owner = owners.find((other) => other !== stack) ?? ownerOfDigest(view, stack, reference)
  const name = fullTag(reference)
  if (owner === null || isNameGranted(view, stack, 'image', name)) return []
  const denials =
    named === null
      ? needsGrant('image', name, `image ${shown(name)} was built for another stack`)
      : denied("the digest is that of another stack's image: give the name without it")
  return asConflicts(conflict, denials).map((denial) => ({ ...denial, owner }))
}

/** Checks a field of a service that names an image. */
export const checkImage = (reference: string, { scope: { view, stack } }: ServiceContext): Denial[] =>
  reference === '' ? [] : imageDenials(view, { stack, reference })

/**
 * Checks an image that a route or a build reads for a stack.
 *
 * @param reader the user of a route, who may also read the images of their other stacks; null for a build
 * @throws forbidden `otherStack`
 */
export function authorizeImage(view: ReadView, use: ImageUse, reader: Caller | null): void {
  const { stack, reference } = use
  const [denial] = imageDenials(view, use)
  if (!denial) return
  if (denial.owner === undefined) throw forbidden('otherStack', denial.reason)
  if (reader && mayDeploy(reader, denial.owner)) return
  const isRun = ({ spec }: { spec: ServiceSpec | null }): boolean =>
    stackOf(spec) === stack && imagesOfTask(spec?.task).includes(reference)
  if (denial.conflict && view.list('service').some(isRun)) return
  const remedy = denial.grant ? `: an admin can allow it with "${allowCommand(stack, [denial.grant])}"` : ''
  throw forbidden('otherStack', foreignImageMessage(shown(reference)) + remedy)
}

function idReason(reference: string): string {
  const name = unambiguousImageName(reference)
  return name === reference
    ? `a deployer may not use the image ID ${shown(reference)}: give the image's name`
    : `${reference} may be a name or the beginning of an image ID, and a deployer may use only names: write ${name}`
}

/** Returns the project if it is a stack. `compose build` sets the same label, for projects that are not stacks. */
function stackOfProject(view: ReadView, project: string): string | null {
  if (project === '') return null
  const isStack =
    listStacks(view).includes(project) ||
    view.list('stackRevision').some(({ stack }) => stack === project) ||
    view.cluster()?.access?.users.some(({ stacks }) => stacks.includes(project))
  return isStack ? project : null
}

/** Returns the other stack whose image has the reference's digest, since nodes find a digest under any name. */
function ownerOfDigest(view: ReadView, stack: string, reference: string): string | null {
  const digest = digestIn(reference)
  if (digest === '') return null
  const isStackName = stackOfImage(reference) !== null
  // A stack may have loaded a registry's image. Under the registry's name, nodes do not offer that copy (`ImageShare.find`).
  const tags = view
    .list('imageTag')
    .filter((tag) => tag.digest === digest && (isStackName || stackOfImage(tag.id) === null))
  const owners = tags.map(({ id }) => (isNameGranted(view, stack, 'image', id) ? null : imageOwner(view, id)))
  if (owners.length === 0 || owners.some((owner) => owner === null || owner === stack)) return null
  // Two stacks may have loaded one archive, and one of them rolls back to it.
  const isSame = (image: string): boolean =>
    digestIn(image) === digest && repositoryIn(image) === repositoryIn(reference)
  const hasRunIt = [...view.list('service'), ...view.list('revisionSpec')].some(
    ({ spec }) => stackOf(spec) === stack && imagesOfTask(spec?.task).some(isSame),
  )
  return hasRunIt ? null : owners[0]!
}

const repositoryIn = (reference: string): string => splitTag(fullTag(reference)).repository
