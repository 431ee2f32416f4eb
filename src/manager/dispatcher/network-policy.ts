// Derives the network policy that every node enforces from the cluster's settings, users, grants and services.
import type { EgressGrant, NetworkPolicy, Service } from '#proto'
import { ShoalError } from '../../common/index.js'
import { storedDomainLabels } from '../gateway/labels.js'
import { adminNames, isInStacks, stackOf, stacksOfDeployers } from '../objects/index.js'
import type { ReadView, StoreEvent } from '../store/index.js'

/** Returns the cluster's network policy. Its lists are sorted, so that it is the same on every manager. */
export function networkPolicyOf(view: ReadView): NetworkPolicy {
  const deniedEgress = view.cluster()?.spec?.deniedEgress?.ranges ?? []
  const restricted = view.list('service').filter(hasAccessRules)
  const isolatedStacks = stacksOfDeployers(view)
  const confined = view.list('service').filter((s) => s.needsLinkLocalGrant && isInStacks(isolatedStacks, s))
  return {
    deniedEgress,
    egressGrants: deniedEgress.length + isolatedStacks.length > 0 ? egressGrants(view) : [],
    isolatedStacks,
    linkLocalDeniedServiceIds: confined.map(({ id }) => id).sort(),
    restrictedServiceIds: restricted.map(({ id }) => id).sort(),
  }
}

/** Whether the event may change `policy`, the result of `networkPolicyOf` before it. */
export function affectsNetworkPolicy(event: StoreEvent, view: ReadView, policy: NetworkPolicy): boolean {
  if (event.kind !== 'service') return event.kind === 'cluster' || event.kind === 'stackAllowlist'
  const inputsOf = (service: Service | null): string => {
    if (!service) return ''
    const isByDeployer = service.author !== '' && !adminNames(view).has(service.author)
    return isByDeployer || isInStacks(policy.isolatedStacks, service) || hasAccessRules(service)
      ? `${isByDeployer} ${stackOf(service.spec)} ${hasAccessRules(service)}`
      : ''
  }
  return inputsOf(event.object) !== inputsOf(event.action === 'update' ? event.old : null)
}

function hasAccessRules({ spec }: Service): boolean {
  const labels = spec && storedDomainLabels(spec)
  return labels !== null && !(labels instanceof ShoalError) && (labels.allow.length > 0 || labels.authSecret !== '')
}

function egressGrants(view: ReadView): EgressGrant[] {
  return view
    .list('stackAllowlist')
    .map(({ id, grants }) => ({ stack: id, ranges: grants.flatMap((g) => (g.kind === 'egress' ? g.value : [])) }))
    .filter(({ ranges }) => ranges.length > 0)
    .sort((a, b) => (a.stack < b.stack ? -1 : 1))
}
