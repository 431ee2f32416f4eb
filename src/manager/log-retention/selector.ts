// Resolves the names in a search, and applies the user's stacks. Pure.
import { LogSelector, type Service, type Task } from '#proto'
import { isKind, matchesAnyStack, matchesStack } from '../../common/index.js'
import { lookUp, stackOf } from '../objects/index.js'
import type { ReadView } from '../store/index.js'

/** Whose lines a user asks for. */
export interface LogTarget {
  /** Services or tasks, as the user has named them. */
  readonly references: readonly string[]
  /** A name or pattern, or "". */
  readonly stack: string
  /** For the gateways' logs: their nodes, or none for all. */
  readonly gatewayNodes: readonly string[] | null
  /** The patterns of the stacks that the user may see. */
  readonly visibleStacks: readonly string[]
}

/** Finds a service or task. Null if there is none, since it may have been removed. */
export function findLogSource(view: ReadView, reference: string): { service: Service | null; task: Task | null } {
  const service = unlessNotFound(() => lookUp(view, 'service', reference))
  const task = service ? null : unlessNotFound(() => lookUp(view, 'task', reference))
  return { service: service ?? view.get('service', task?.serviceId ?? ''), task }
}

function unlessNotFound<T>(find: () => T): T | null {
  try {
    return find()
  } catch (caught) {
    if (isKind(caught, 'notFound')) return null
    throw caught
  }
}

/** Returns the selector for the nodes, and the existing services that it matches. */
export function resolveTarget(view: ReadView, target: LogTarget): { selector: LogSelector; services: Service[] } {
  const { stack, gatewayNodes, visibleStacks } = target
  const named = target.references.map((reference) => ({ reference, ...findLogSource(view, reference) }))
  const inStack = stack === '' ? [] : view.list('service').filter(({ spec }) => matchesStack(stack, stackOf(spec)))
  const services = [...inStack, ...named.flatMap(({ service }) => service ?? [])].filter(({ spec }) =>
    matchesAnyStack(visibleStacks, stackOf(spec)),
  )
  const selector = LogSelector.create({
    // A name includes earlier services of that name.
    references: [
      ...named.map(({ reference, service, task }) => task?.id ?? service?.spec?.annotations?.name ?? reference),
      ...inStack.map(({ id }) => id),
    ],
    stack,
    isGateway: gatewayNodes !== null,
    nodes: [...(gatewayNodes ?? [])],
    visibleStacks: [...visibleStacks],
    visibleServiceIds: services.map(({ id }) => id),
  })
  return { selector, services }
}
