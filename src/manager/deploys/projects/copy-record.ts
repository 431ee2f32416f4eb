// The part of a project's record that makes its stack a sealed copy (docs/internals/copies.md, "State"). Pure.
import {
  type Caller,
  type CopyRequest,
  type Deployment,
  type DeployRequest,
  type Node,
  PhaseState,
  ProjectCopy,
  ProjectCopyState,
  type Volume,
} from '#proto'
import { notFound } from '../../../common/index.js'
import { printable } from '../../../common/printable.js'
import { labelClaims } from '../../../common/rules/domain-claims.js'
import { DOMAIN_LABEL } from '../../../common/rules/domain-labels.js'
import { nameInCopy } from '../../../common/rules/sealed-copy.js'
import { constantHostname, derivedHostname, isLostNode, stackOf } from '../../objects/index.js'
import { phaseNamed } from '../../project-policy/index.js'
import { requireStack } from '../../stack-policy/index.js'
import type { ReadView, Transaction } from '../../store/index.js'
import { type NodeCopy, VolumeIndex } from '../../volume-model/index.js'
import { nameOf, servicesOf } from '../stacks/steps.js'
import { updateRecord } from './record.js'

const { PROJECT_COPY_CLEARING, PROJECT_COPY_REMOVING } = ProjectCopyState
/** How many names of copies a record keeps. The oldest are dropped. */
const COPY_NAMES_MAX = 200

/** Returns the record of a sealed copy, or null for a stack that is no copy. */
export const copyOf = (view: Pick<ReadView, 'get'>, stack: string): ProjectCopy | null =>
  view.get('projectRecord', stack)?.copy ?? null

/** Whether a deployment replaces all services and data of its stack. */
export const copiesData = ({ project }: DeployRequest): boolean => Boolean(project?.copy?.source)

/** Whether the leader is removing the copy's services and volumes. */
export const isBeingCleared = ({ state }: ProjectCopy): boolean =>
  state === PROJECT_COPY_CLEARING || state === PROJECT_COPY_REMOVING

export function updateCopy(tx: Transaction, stack: string, change: Partial<ProjectCopy>): void {
  updateRecord(tx, stack, { copy: ProjectCopy.create({ ...copyOf(tx, stack), ...change }) })
}

/** Returns the stacks that are or have been a user's copies of a project. */
export function copyNamesOf(view: ReadView, stack: string): string[] {
  const present = view.list('projectRecord').filter(({ copy }) => copy?.source === stack && !copy.ownerDeploymentId)
  return [...new Set([...(view.get('projectRecord', stack)?.copyNames ?? []), ...present.map(({ id }) => id)])]
}

/** Stores the name of a user's copy in the record of its source, and in that of the source's source. */
export function recordCopyName(tx: Transaction, stack: string, { source, ownerDeploymentId }: ProjectCopy): void {
  if (ownerDeploymentId !== '') return
  for (const id of [source, copyOf(tx, source)?.source ?? '']) {
    const others = tx.get('projectRecord', id)?.copyNames.filter((name) => name !== stack)
    if (others) updateRecord(tx, id, { copyNames: [...others, stack].slice(-COPY_NAMES_MAX) })
  }
}

/**
 * Returns the constant host names of a source's services, by their names in a copy. A service may keep its data under
 * that name.
 */
export function hostnamesForCopy(view: ReadView, names: Record<'source' | 'stack', string>): Record<string, string> {
  const { manifest, copy } = view.get('projectRecord', names.source) ?? {}
  // After `stack rm`, the source has data and no services.
  const recorded = (manifest?.services ?? []).map(({ service }) => [
    service,
    copy?.hostnames[service] ?? derivedHostname(service),
  ])
  const present = servicesOf(view, names.source).map((service) => [
    nameOf(service.spec),
    service.hostname || constantHostname(view, service),
  ])
  const all = [...recorded, ...present].filter(([, hostname]) => hostname)
  return Object.fromEntries(all.map(([service, hostname]) => [nameInCopy(service!, names), hostname]))
}

/**
 * Returns a copy's record after a deployment with this request has been accepted. Its source and its state change only
 * with its data.
 */
export function acceptedCopy(stored: ProjectCopy | null, request: CopyRequest): ProjectCopy {
  const { source, opens, domains, ownerDeploymentId } = request
  const copy = stored ?? ProjectCopy.create({ source, ownerDeploymentId })
  const names = Object.values(domains).flatMap((routes) => labelClaims({ [DOMAIN_LABEL]: routes }).map((c) => c.name))
  return { ...copy, isOpen: copy.isOpen || opens, domains, domainNames: [...new Set([...copy.domainNames, ...names])] }
}

/**
 * Marks a sealed copy, so that the leader removes it with all its objects. The call is idempotent. @throws notFound for
 * any other stack; forbidden
 */
export function beginCopyRemoval(tx: Transaction, stack: string, caller: Caller | null): void {
  requireStack(caller, stack)
  if (!copyOf(tx, stack)) throw notFound('copyNotFound', `stack ${printable(stack, 100)} is no copy of another stack`)
  updateCopy(tx, stack, { state: PROJECT_COPY_REMOVING })
}

/**
 * Marks a copy whose deployment has ended before its data was complete, so that the leader removes the partial data.
 */
export function discardPartialCopy(tx: Transaction, deployment: Deployment): void {
  const { stack, project } = deployment
  const isComplete = phaseNamed(deployment, 'copy')?.state === PhaseState.PHASE_SUCCEEDED
  const copy = project?.copy?.moveId && !isComplete ? copyOf(tx, stack) : null
  if (copy && !isBeingCleared(copy)) updateCopy(tx, stack, { state: PROJECT_COPY_CLEARING })
}

/** A stack's volumes, as the store and the nodes have them. */
export interface StackData {
  readonly volumes: readonly Volume[]
  readonly copies: readonly NodeCopy[]
}

export function dataOfStack(view: ReadView, stack: string): StackData {
  const volumes = view.list('volume').filter(({ spec }) => stackOf(spec) === stack)
  const copies = [...new VolumeIndex(view).allCopies.values()]
    .flat()
    .filter(({ copy }) => copy.stack === stack || volumes.some(({ id }) => id === copy.volumeId))
  return { volumes, copies }
}

/** Returns a node that is down, and has data of the copy or may have. */
export function lostNodeOf(view: ReadView, stack: string): Node | undefined {
  const { volumes, copies } = dataOfStack(view, stack)
  const ids = [copyOf(view, stack)?.nodeId ?? '', ...volumes.map(({ home }) => home), ...copies.map((c) => c.node.id)]
  return ids.flatMap((id) => view.get('node', id) ?? []).find(isLostNode)
}

export const lostNodeText = (hostname: string): string =>
  `${hostname} has data of it, and is down: start that host, or remove it with \`shoal node rm ${hostname}\``
