// Finds the stack of a request. Each function checks the object that the request names, and replaces the name by one
// that cannot mean another object when the handler runs.

import type { FastifyRequest } from 'fastify'
import type { UserRole } from '#proto'
import { forbidden, isKind, isStackPattern, notFound } from '../../common/index.js'
import { mayBeImageId, stackOfImage, unambiguousImageName } from '../../common/rules/stack-image.js'
import type { ContainerView } from '../../engine/index.js'
import {
  authorizeAdoption,
  authorizeBackup,
  authorizeConversion,
  authorizeCopyRead,
  authorizeMoveCancellation,
  authorizePointRestore,
  authorizeVolumeRemoval,
  authorizeVolumeWrite,
  type BackupAccess,
  checkCopyQuota,
  findLogSource,
  lookUp,
  requireAdmin,
  stackOf,
} from '../../manager/index.js'
import type { ApiModules } from '../contract.js'
import { bool, list, type Query, text } from '../query.js'
import { resolveDeployerImage } from './images.js'
import type { Scope, SharedKind } from './scope.js'

export interface TargetContext {
  readonly modules: ApiModules
  readonly request: FastifyRequest
  readonly scope: Scope
  /** The role that the route needs. */
  readonly role: UserRole
}

/**
 * A check that the user may act on a request's object. @throws forbidden if the object is outside the user's stacks,
 * notFound if there is none
 */
export type Target = (context: TargetContext) => void | Promise<void>

const paramsOf = (request: FastifyRequest) => request.params as { id: string; name: string }

/** Sets the parameter `id`. The proxy to other nodes reads the URL, so that is set too. */
function pin(request: FastifyRequest, id: string): void {
  paramsOf(request).id = id
  const query = /\?.*/.exec(request.url)?.[0] ?? ''
  request.raw.url = request.routeOptions.url!.replace(':id', () => encodeURIComponent(id)) + query
}

/** The service, network, secret or config in the path. */
export const objectInPath =
  (kind: 'service' | 'network' | 'secret' | 'config'): Target =>
  ({ request, scope, role }) => {
    const { id } = paramsOf(request)
    const object = lookUp(scope.view(), kind, id)
    scope.require(role, stackOf(object.spec), `${kind} ${id}`)
    pin(request, object.id)
  }

/** The network, secret or config in the path of a read, which a grant allows too. */
export const sharedInPath =
  (kind: SharedKind): Target =>
  ({ request, scope }) => {
    const { id } = paramsOf(request)
    const object = lookUp(scope.view(), kind, id)
    if (!scope.seesShared(kind, object)) throw scope.refusal(`${kind} ${id}`)
    pin(request, object.id)
  }

export const taskInPath: Target = ({ request, scope, role }) => {
  const { id } = paramsOf(request)
  const task = lookUp(scope.view(), 'task', id)
  scope.require(role, scope.stackOfTask(task), `task ${id}`)
  pin(request, task.id)
}

export const stackInPath: Target = ({ request, scope, role }) => {
  const { name } = paramsOf(request)
  scope.require(role, name, `stack ${name}`)
}

/** Checks the stack of the image in the path, since the digest of another stack's image would be enough to run it. */
export const imageInPath: Target = ({ request, scope, role }) => {
  const params = request.params as { '*': string }
  params['*'] = params['*'].replace(/^[^/]+(?=\/json$)/, unambiguousImageName)
  if (mayBeImageId(params['*'])) requireAdmin(scope.caller, 'look up an image by its ID')
  const stack = stackOfImage(params['*'])
  if (stack !== null) scope.require(role, stack, `an image of stack ${stack}`)
}

/** The stack in the path, and the image in the parameter `reference`. */
export const imageInQuery: Target = async (context) => {
  await stackInPath(context)
  const { modules, request, scope } = context
  const given = text(request.query as Query, 'reference')
  if (given === '') return
  const use = { stack: paramsOf(request).name, reference: given }
  request.query = { ...(request.query as Query), reference: await resolveDeployerImage(modules, use, scope.caller) }
}

export const ownVolumeInPath: Target = ({ request, scope }) =>
  authorizeVolumeRemoval(scope.view(), scope.caller, paramsOf(request).name)

export const writtenVolumeInPath: Target = ({ request, scope }) =>
  authorizeVolumeWrite(scope.view(), scope.caller, paramsOf(request).name)

/** The volume whose files are read, and the copy in the parameter `copy`. */
export const readVolumeInPath: Target = ({ request, scope }) =>
  authorizeCopyRead(scope.view(), scope.caller, {
    name: paramsOf(request).name,
    copyId: text(request.query as Query, 'copy'),
    readsPoint: text(request.query as Query, 'point') !== '',
  })

/** The volume that adopts the retired copy in the parameter `copy`. */
export const adoptedCopyInQuery: Target = ({ request, scope }) => {
  const q = request.query as Query
  authorizeAdoption(scope.view(), scope.caller, {
    name: paramsOf(request).name,
    node: text(q, 'node'),
    copyId: text(q, 'copy'),
  })
}

/** The volume that adopts a node's last retired copy. Any worker can claim to have an active one. */
export const adoptingVolumeInPath: Target = ({ request, scope }) => {
  const q = request.query as Query
  if (!bool(q, 'retired')) requireAdmin(scope.caller, 'adopt a copy that is not retired')
  authorizeAdoption(scope.view(), scope.caller, { name: paramsOf(request).name, node: text(q, 'node'), copyId: '' })
}

export const convertedVolumeInPath: Target = ({ request, scope }) => {
  const q = request.query as Query
  if (bool(q, 'force')) requireAdmin(scope.caller, 'use --force')
  authorizeConversion(scope.view(), scope.caller, { name: paramsOf(request).name, node: text(q, 'node') })
  checkCopyQuota(scope.view(), scope.caller, paramsOf(request).name, 'conversion')
}

export const movingVolumeInPath: Target = ({ request, scope }) =>
  authorizeMoveCancellation(scope.view(), scope.caller, paramsOf(request).name)

/** The volumes in the parameter `name`. The handler removes only the user's copies. */
export const prunedVolumesInQuery: Target = ({ request, scope }) => {
  for (const name of list(request.query as Query, 'name')) authorizeVolumeRemoval(scope.view(), scope.caller, name)
}

/** The parameters of backup routes that deployers may give. Others concern nodes or the whole target. */
const BACKUP_PARAMETERS = [
  'as',
  'at',
  'create',
  'dump',
  'deployment',
  'detach',
  'dryRun',
  'force',
  'keepData',
  'replace',
  'name',
  'path',
  'resume',
  'runJobs',
  'snapshot',
  'target',
  'volume',
  'wholeStack',
  'withRelease',
]

/** The volumes of a backup or restore. */
export const backupInQuery =
  (verb: BackupAccess['verb']): Target =>
  ({ request, scope }) => {
    const q = request.query as Query
    const other = Object.keys(q).find((name) => !BACKUP_PARAMETERS.includes(name))
    if (other !== undefined)
      requireAdmin(scope.caller, `use --${other.slice(0, 40).replace(/[A-Z]/g, '-$&').toLowerCase()}`)
    const volumes = list(q, 'volume')
    if (volumes.length === 0)
      throw forbidden(
        'adminRequired',
        `user ${scope.caller.user} may not ${verb} all volumes: name them${verb === 'back up' ? ', or their stack with --stack' : ''}`,
      )
    const destination = text(q, 'as')
    for (const volume of volumes)
      authorizeBackup(scope.view(), scope.caller, { verb, volume, target: text(q, 'target'), destination })
    if (verb === 'restore')
      for (const volume of volumes) checkCopyQuota(scope.view(), scope.caller, destination || volume, 'restore')
  }

/** The volumes that a restore from a point reads and replaces. A new volume would be outside the stack's quota. */
export const pointRestoreInQuery: Target = ({ request, scope }) => {
  const q = request.query as Query
  if (text(q, 'node') !== '') requireAdmin(scope.caller, 'use --node')
  if (text(q, 'as') !== '' && !bool(q, 'replace')) requireAdmin(scope.caller, 'use --as with --point')
  authorizePointRestore(scope.view(), scope.caller, { volume: text(q, 'volume'), destination: text(q, 'as') })
  if (bool(q, 'retired'))
    authorizeCopyRead(scope.view(), scope.caller, { name: text(q, 'volume'), copyId: text(q, 'point') })
  // A volume that returns to its own point gets no further copy.
  if (text(q, 'as') !== '') checkCopyQuota(scope.view(), scope.caller, text(q, 'as'), 'restore')
}

/** The parameter `service`, if the request has it. */
export const serviceInQuery: Target = ({ request, scope, role }) => {
  const reference = text(request.query as Query, 'service')
  if (reference === '') return
  const service = lookUp(scope.view(), 'service', reference)
  scope.require(role, stackOf(service.spec), `service ${reference}`)
  request.query = { ...(request.query as Query), service: service.id }
}

/** The services and the stack of a search in logs. Nodes check the stack of each file, which covers removed services. */
export const logsInQuery: Target = ({ request, scope, role }) => {
  const stack = text(request.query as Query, 'stack')
  if (stack !== '' && !isStackPattern(stack)) scope.require(role, stack, `stack ${stack}`)
  for (const reference of list(request.query as Query, 'service')) {
    const { service } = findLogSource(scope.view(), reference)
    if (service) scope.require(role, stackOf(service.spec), `service ${reference}`)
  }
}

/** Checks a query of the usage history. The usage of a node is the sum over all stacks. */
export const usageInQuery: Target = (context) => {
  if (text(context.request.query as Query, 'node') !== '' && !context.scope.sees(undefined))
    throw context.scope.refusal('the usage of a whole node')
  const domain = text(context.request.query as Query, 'domain').toLowerCase()
  if (domain !== '' && !context.scope.seesDomain(domain)) throw context.scope.refusal(`domain ${domain}`)
  return serviceInQuery(context)
}

/** The container of a task, on any node. Other containers are for admins. */
export const containerInPath: Target = ({ modules, request, scope, role }) => {
  const { id } = paramsOf(request)
  const remote = localContainer(modules, id) ? null : modules.cluster.nodeProxy()?.task(id)
  // Containers of this host take precedence, also for the task's full name.
  const local = localContainer(modules, remote?.name ?? id)
  if (!local && !remote) throw notFound('noSuchContainer', `No such container: ${id}`)
  const task = local ? scope.taskOfContainer(local.id, local.config.Labels) : scope.view().get('task', remote!.taskId)
  if (!task) throw scope.refusal(`container ${id}`)
  scope.require(role, scope.stackOfTask(task), `container ${id}`)
  // A remote task is named instead of its container id, since its node reports that id and could name a container of
  // this host.
  pin(request, local?.id ?? remote!.name)
}

function localContainer({ engine }: ApiModules, reference: string): ContainerView | null {
  try {
    return engine.containers.get(reference)
  } catch (e) {
    if (isKind(e, 'notFound')) return null
    throw e
  }
}
