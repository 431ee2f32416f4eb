// A service's networks, and the names that it has on them.
import type { NetworkAttachmentConfig, Service, ServiceSpec } from '#proto'
import { isKind } from '../../common/index.js'
import { isNodeLocalNetwork, lookUp, networksOf, scopedNamesOn, stackOf } from '../objects/index.js'
import type { ServiceContext } from './context.js'
import { checkDomain } from './labels.js'
import { keysOf, type Rules, refused } from './rules.js'
import { asConflicts, type Denial, denied, fixedPrefix, type StackScope, shown } from './scope.js'

/** The networks that a deployer may attach a service to. */
export const ATTACHMENT: Rules<NetworkAttachmentConfig, ServiceContext> = {
  target: { name: 'Target', check: checkTarget },
  aliases: {
    name: 'Aliases',
    check: (aliases, context, { target }) => aliases.flatMap((alias) => checkDnsName(alias, target, context)),
  },
  driverOpts: keysOf('DriverOpts', ['com.docker.network.endpoint.ifname']),
  addresses: refused('Addresses'),
}

/** A container's host name is also a DNS name on its networks. */
export function checkHostname(hostname: string, context: ServiceContext): Denial[] {
  if (hostname === '') return []
  const { scope, spec, name } = context
  const targets = networksOf(spec).map((n) => n.target)
  const { text, isPartial } = fixedPrefix(hostname, name)
  if (!isPartial) return targets.flatMap((target) => checkDnsName(text, target, context))
  const shared = targets.filter((target) => neighboursOn(target, scope) !== null)
  if (shared.length === 0 || scope.checkName(text, true).length === 0) return []
  // The labels that a template reads are a part of the name.
  const labels = Object.entries(spec.annotations?.labels ?? {}).filter(
    ([key]) => hostname.includes('Labels') && hostname.includes(key),
  )
  const reason = `on a network that other stacks use, a template must begin with ${scope.prefix} or {{.Service.Name}}`
  return shared.map((target) => ({
    reason,
    conflict: `hostname ${networkId(target, scope)} ${hostname} ${labels.map(String).sort().join()}`,
  }))
}

function checkTarget(target: string, { scope, name }: ServiceContext): Denial[] {
  if (isNodeLocalNetwork(target)) return target === 'host' ? denied('only an admin may use the network host') : []
  const id = networkId(target, scope)
  const denials = scope.checkReference('network', id, target)
  if (
    denials.length > 0 ||
    !neighboursOn(target, scope)?.some((other) => publicNames(other, id).includes(name.toLowerCase()))
  )
    return denials
  return asConflicts(`network ${id}`, nameTaken(name))
}

/** Empty if there is no such network. */
function networkId(target: string, { view }: StackScope): string {
  try {
    return lookUp(view, 'network', target).id
  } catch (e) {
    if (isKind(e, 'notFound')) return ''
    throw e
  }
}

/** The services of other stacks on the network; null if it is the stack's own and has none. */
function neighboursOn(target: string, scope: StackScope): Service[] | null {
  const network = isNodeLocalNetwork(target) ? null : scope.view.get('network', networkId(target, scope))
  if (!network) return null
  const others = scope.view.servicesUsingNetwork(network.id).filter((s) => stackOf(s.spec) !== scope.stack)
  return others.length === 0 && stackOf(network.spec) === scope.stack ? null : others
}

/** Refuses a name by which others on the network would reach this service in place of the one that they mean. */
function checkDnsName(given: string, target: string, { scope, spec }: ServiceContext): Denial[] {
  const name = given.toLowerCase()
  // The resolver looks up NAME@STACK first.
  if (name.includes('@')) return denied(`${shown(given)} is not a DNS name`)
  const neighbours = neighboursOn(target, scope)
  if (neighbours === null) return []
  const isOwnShortName = name === shortName(spec)
  const id = networkId(target, scope)
  // Every stack's service has its short name as an alias. The later one gets it only within its stack (ownership.ts).
  const isTaken = neighbours.some(
    (other) => publicNames(other, id).includes(name) && !(isOwnShortName && name === shortName(other.spec)),
  )
  const conflict = `name ${id} ${name}`
  if (isTaken || scope.otherStackOf(name) !== null) return asConflicts(conflict, nameTaken(given))
  const denials = name.includes('.') ? checkDomain(name, scope) : []
  // On the stack's own network, the name needs a grant only because another stack has attached.
  return stackOf(scope.view.get('network', id)?.spec) === scope.stack ? asConflicts(conflict, denials) : denials
}

const nameTaken = (name: string): Denial[] =>
  denied(`the name ${shown(name)} belongs to another stack on this network: choose another`)

/** The aliases and the host name that a specification has on a network, in lower case. */
export function namesOn(spec: ServiceSpec | null, networkId: string): string[] {
  const attachment = networksOf(spec).find((n) => n.target === networkId)
  const names = attachment ? [...attachment.aliases, spec?.task?.container?.hostname ?? ''] : []
  return names.filter((name) => name !== '' && !name.includes('{{')).map((name) => name.toLowerCase())
}

/** The names by which other stacks reach the service on a network. */
export function publicNames(service: Service, networkId: string, spec = service.spec): string[] {
  const scoped = scopedNamesOn(service, networkId)
  return [
    spec?.annotations?.name.toLowerCase() ?? '',
    ...namesOn(spec, networkId).filter((name) => !scoped.includes(name)),
  ]
}

/** The service's name in its stack file, in lower case; null if it has none. */
export function shortName(spec: ServiceSpec | null): string | null {
  const [name, stack] = [spec?.annotations?.name ?? '', stackOf(spec)]
  return stack !== '' && name.startsWith(`${stack}_`) ? name.slice(stack.length + 1).toLowerCase() : null
}
