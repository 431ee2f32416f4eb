// Describes what `shoal stack quota` stores and lists.
import { QuotaLimits, StackQuota, type UpdateQuotaRequest } from '#proto'
import { conflict, invalid, notFound } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { QUOTA_RESOURCES } from '../../common/rules/quota.js'
import { isStackPattern } from '../../common/rules/stack-pattern.js'
import {
  hostnameOf,
  isGlobal,
  isWanted,
  matchesConstraints,
  parseConstraint,
  specName,
  stackOf,
} from '../objects/index.js'
import type { ReadView, Transaction } from '../store/index.js'
import { HOME_LABEL, VolumeIndex, volumeUses } from '../volume-model/index.js'
import { hasNoAllowedNode, isInStacks } from './nodes.js'
import { storedSpecs, usageOf } from './usage.js'

const STACKS = /^([a-zA-Z0-9][\w-]{0,62}\*?|\*)$/
/** The maximum length of a quota's constraints, of which each task has a copy. */
const CONSTRAINTS_LENGTH_MAX = 2000
const WARNINGS_MAX = 20

/** Returns warnings. A quota without limits is removed. @throws invalid `badQuota`; conflict `quotaExcludesNode` */
export function updateQuota(tx: Transaction, request: UpdateQuotaRequest): string[] {
  const { stack, unset } = request
  checkRequest(tx, request)
  const stored = tx.get('stackQuota', stack)
  const limits = QUOTA_RESOURCES.map(
    ({ key }) => [key, unset.includes(key) ? null : (request.limits?.[key] ?? stored?.limits?.[key] ?? null)] as const,
  )
  const hasConstraints = request.constraints.length > 0 || unset.includes('constraints')
  const quota = StackQuota.create({
    ...stored,
    id: stack,
    limits: QuotaLimits.create(Object.fromEntries(limits)),
    constraints: hasConstraints ? request.constraints : (stored?.constraints ?? []),
    isShared: request.isShared ?? stored?.isShared ?? false,
  })
  if (quota.constraints.length === 0 && limits.every(([, limit]) => limit === null)) removeQuota(tx, stack)
  else if (stored) tx.update('stackQuota', quota)
  else tx.create('stackQuota', quota)
  if (request.constraints.length > 0) checkTasksCanMove(tx, quota)
  return warningsOf(tx, quota).slice(0, WARNINGS_MAX)
}

/** Removes a stack's quota. @throws notFound `noSuchQuota` */
export function removeQuota(tx: Transaction, stack: string): void {
  if (!tx.get('stackQuota', stack))
    throw notFound('noSuchQuota', `no quota was set for ${printable(stack, 100)}: see \`shoal stack quota ls\``)
  tx.remove('stackQuota', stack)
}

/** The stacks that are each compared with the limits; the quota's own name or pattern if it is shared or has none. */
export function stacksOf(view: ReadView, { id, isShared }: StackQuota): string[] {
  const stacks = isShared
    ? []
    : storedSpecs(view)
        .filter((spec) => isInStacks(id, spec))
        .map(stackOf)
  return stacks.length > 0 ? [...new Set(stacks)].sort() : [id]
}

function checkRequest(view: ReadView, { stack, constraints, isShared }: UpdateQuotaRequest): void {
  const refuse = (message: string): never => {
    throw invalid('badQuota', printable(message, 500))
  }
  if (!STACKS.test(stack))
    refuse(
      `invalid stack name "${printable(stack, 100)}": use up to 63 letters, digits, _ and -, and a final * for a pattern`,
    )
  if (isShared && !isStackPattern(stack))
    refuse(`only the stacks of a pattern can share a quota: give one such as '${stack}*'`)
  if (constraints.join().length > CONSTRAINTS_LENGTH_MAX)
    refuse(`the constraints have more than ${CONSTRAINTS_LENGTH_MAX} characters: select the nodes by a label`)
  for (const text of constraints)
    if (!parseConstraint(text))
      refuse(`invalid constraint "${text}": give KEY==VALUE or KEY!=VALUE, such as node.role==worker`)
  if (constraints.length > 0 && !view.list('node').some((node) => matchesConstraints(constraints, node)))
    refuse(`no node meets ${constraints.join(', ')}: correct the constraints, or add or label a node first`)
}

/**
 * Checks that tasks can leave the nodes that a quota excludes. That must not stop a service, nor separate it from its
 * data.
 */
function checkTasksCanMove(view: ReadView, { id, constraints }: StackQuota): void {
  const refuse = (message: string): never => {
    throw conflict('quotaExcludesNode', printable(message, 1000))
  }
  const index = new VolumeIndex(view)
  for (const service of view.list('service')) {
    if (service.pendingDelete || !isInStacks(id, service.spec)) continue
    const name = specName(service.spec)
    if (hasNoAllowedNode(view, service.spec!))
      refuse(`service ${name} could run on no node with ${constraints.join(', ')}: change its constraints first`)
    for (const task of isGlobal(service) ? [] : view.tasksOfService(service.id).filter(isWanted)) {
      const node = view.get('node', task.nodeId)
      if (!node || matchesConstraints(constraints, node)) continue
      const use = volumeUses(task).find(
        (u) => index.label(u, HOME_LABEL) !== 'none' && !index.externalNodes(u.name).includes(node),
      )
      if (use)
        refuse(
          `service ${name} uses volume ${use.name} on ${hostnameOf(node)}, which the quota excludes: run \`shoal volume move ${use.name} NODE\` first, or give the service these constraints`,
        )
    }
  }
}

function warningsOf(view: ReadView, quota: StackQuota): string[] {
  const specs = storedSpecs(view)
  return stacksOf(view, quota).flatMap((stack) =>
    QUOTA_RESOURCES.flatMap((resource) => {
      const { key, name, format } = resource
      const limit = quota.limits?.[key] ?? null
      if (limit === null) return []
      const { amount, unlimited } = usageOf(view, stack, specs, resource)
      const excess = `the usage of ${stack} is ${format(amount)}, above the limit of ${format(limit)}: its tasks keep running, but it cannot grow`
      return [...(amount > limit ? [excess] : []), ...unlimited.keys()].map((text) =>
        printable(`${name}: ${text}`, 500),
      )
    }),
  )
}
