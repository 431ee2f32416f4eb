// The stacks of deployers, and their access to link-local addresses (docs/reference/isolation.md). Pure.
import { type Service, UserRole } from '#proto'
import { METADATA } from '../../common/rules/address-ranges.js'
import { matchesAnyStack, matchesStack } from '../../common/rules/stack-pattern.js'
import { adminNames } from './admin-authors.js'
import { stackOf } from './stack.js'
import type { ReadView } from './store-contract.js'

/** Returns the stacks and patterns of deployers. Removing a user must not lift the isolation of what they deployed. */
export function stacksOfDeployers(view: ReadView): string[] {
  const users = view.cluster()?.access?.users ?? []
  const admins = adminNames(view)
  const assigned = users.flatMap(({ role, stacks }) => (role === UserRole.DEPLOYER ? stacks : []))
  const deployed = view.list('service').filter(({ author }) => author !== '' && !admins.has(author))
  return [...new Set([...assigned, ...deployed.flatMap(({ spec }) => stackOf(spec) || [])])].sort()
}

/** Whether the service is in one of these stacks or patterns. */
export const isInStacks = (stacks: readonly string[], { spec }: Service): boolean =>
  stackOf(spec) !== '' && matchesAnyStack(stacks, stackOf(spec))

/** Returns a test for the deployers' services that reach metadata services only because an earlier release created them. */
export function keepsMetadataAccess(view: ReadView): (service: Service) => boolean {
  if (view.cluster()?.spec?.deniedEgress?.ranges.includes(METADATA)) return () => false
  const stacks = stacksOfDeployers(view)
  const granted = view
    .list('stackAllowlist')
    .filter(({ grants }) => grants.some(({ kind, value }) => kind === 'egress' && value === METADATA))
  return (service) =>
    !service.needsLinkLocalGrant &&
    isInStacks(stacks, service) &&
    !granted.some(({ id }) => matchesStack(id, stackOf(service.spec)))
}
