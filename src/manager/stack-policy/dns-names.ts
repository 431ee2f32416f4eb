// A service's networks, and the names that it has on them.
import type { NetworkAttachmentConfig, Service } from '#proto'
import { isKind } from '../../common/index.js'
import { isNodeLocalNetwork, lookUp, networksOf, stackOf } from '../objects/index.js'
import type { ServiceContext } from './context.js'
import { checkDomain } from './labels.js'
import { keysOf, type Rules, refused } from './rules.js'
import { type Denial, denied, fixedPrefix, type StackScope, shown } from './scope.js'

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
  if (!isPartial) return targets.flatMap((target) => checkDnsName(text, target, context)).slice(0, 1)
  if (targets.every((target) => neighboursOn(target, scope) === null) || scope.checkName(text, true).length === 0)
    return []
  return denied(`on a network that other stacks use, a template must begin with ${scope.prefix} or {{.Service.Name}}`)
}

function checkTarget(target: string, { scope }: ServiceContext): Denial[] {
  if (isNodeLocalNetwork(target)) return target === 'host' ? denied('only an admin may use the network host') : []
  return scope.checkReference('network', networkId(target, scope), target)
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
function checkDnsName(given: string, target: string, { scope, name: serviceName }: ServiceContext): Denial[] {
  const name = given.toLowerCase()
  // The resolver looks up NAME@STACK first.
  if (name.includes('@')) return denied(`${shown(given)} is not a DNS name`)
  const neighbours = neighboursOn(target, scope)
  if (neighbours === null) return []
  const isOwnShortName = name === shortName(serviceName, scope.stack)
  const id = networkId(target, scope)
  const isTaken = neighbours.some(({ spec }) => {
    const fullName = spec?.annotations?.name ?? ''
    const aliases = networksOf(spec!).find((n) => n.target === id)?.aliases ?? []
    const names = [fullName, spec?.task?.container?.hostname ?? '', ...aliases].map((n) => n.toLowerCase())
    // Every stack's service has its short name as an alias. Each stack resolves that to its own service.
    return names.includes(name) && !(isOwnShortName && name === shortName(fullName, stackOf(spec)))
  })
  if (isTaken || scope.otherStackOf(name) !== null)
    return denied(`the name ${shown(given)} belongs to another stack on this network: choose another`)
  return name.includes('.') ? checkDomain(name, scope) : []
}

const shortName = (name: string, stack: string): string | null =>
  stack !== '' && name.startsWith(`${stack}_`) ? name.slice(stack.length + 1).toLowerCase() : null
