import { conflict, forbidden, invalid } from '../common/index.js'
import { bridgeName } from './bridge-options.js'
import type { LocalNetworkSpec, NetworkRecord } from './contract.js'
import { checkBridgeOptions } from './drivers/bridge-validation.js'
import type { Attachment } from './drivers/driver.js'
import { validateSubInterfaceOptions } from './drivers/macvlan-ipvlan.js'
import { poolsOf } from './ipam/subnet-allocator.js'

/** Networks that exist from the start. */
export const PREDEFINED = ['bridge', 'host', 'none']

// As in libnetwork, a name must not be blank. Names appear in no path and no rule, but control characters would spoil
// lists.
const NAME = /^(?=.*\S)\P{Cc}{1,255}$/u

/** @throws invalid if no network can have this name */
export function checkName(name: string): void {
  if (!NAME.test(name)) throw invalid('networkName', `network name "${name}": use 1 to 255 characters, not only spaces`)
  if (PREDEFINED.includes(name))
    throw forbidden('predefinedNetwork', `network ${name} exists on every host: choose another name`)
}

/** Checks that the specification has what the network's driver needs. @throws invalid */
export function checkDriver(spec: LocalNetworkSpec): void {
  if (spec.driver === 'host' || spec.driver === 'null' || spec.driver === 'none')
    throw forbidden('singleInstance', `only one network of driver "${spec.driver}" can exist: use the one that does`)
  if (spec.isIpv4Disabled && !spec.ipv6) throw invalid('noAddressFamily', 'IPv4 or IPv6 must be enabled')
  const [ipv4] = poolsOf(spec.ipam.pools, 4)
  if (spec.isIpv4Disabled && ipv4)
    throw invalid('ipam', `network ${spec.name} has IPv4 disabled: remove subnet ${ipv4.subnet}, or enable IPv4`)
  if (spec.driver === 'bridge') checkBridge(spec)
  const fault = validateSubInterfaceOptions(spec)
  if (fault !== null) throw invalid('networkOption', `network ${spec.name}: ${fault}`)
}

/** Checks that a bridge has at most one subnet of each family, and a gateway in it. @throws invalid */
function checkBridge(spec: LocalNetworkSpec): void {
  checkBridgeOptions(spec)
  for (const family of [4, 6] as const)
    if (poolsOf(spec.ipam.pools, family).length > 1)
      throw invalid('severalSubnets', `network ${spec.name}: a bridge network has one IPv${family} subnet`)
  if (spec.ipam.driver === 'null' && !spec.configOnly)
    throw invalid('noGateway', `network ${spec.name}: a bridge needs addresses, which IPAM driver "null" has none of`)
}

/** `others`: networks that exist, or are being made or removed. */
export function checkBridgeName(record: NetworkRecord, others: readonly NetworkRecord[]): void {
  if (record.driver !== 'bridge' || record.configOnly) return
  const name = bridgeName(record)
  const other = others.find((n) => n.driver === 'bridge' && !n.configOnly && bridgeName(n) === name)
  if (other)
    throw conflict('bridgeNameInUse', `bridge ${name} already belongs to network ${other.name}: choose another name`)
}

/**
 * `attached`: the network's endpoints. As with dockerd, containers that merely refer to it (created, stopped) do not
 * count. `all`: every network of this host. @throws forbidden, with docker's sentences, if the network has to stay
 */
export function checkRemoval(
  { name }: NetworkRecord,
  attached: readonly Attachment[],
  all: readonly NetworkRecord[],
): void {
  if (PREDEFINED.includes(name))
    throw forbidden('predefinedNetwork', `${name} is a pre-defined network and cannot be removed`, { network: name })
  const first = attached[0]?.record
  if (first)
    throw forbidden(
      'networkInUse',
      `error while removing network: network ${name} has active endpoints (name:"${first.name}" id:"${first.endpointId.slice(0, 12)}"): disconnect or remove its containers first`,
      { network: name, containers: attached.map((a) => a.record.name) },
    )
  const user = all.find((n) => n.configFrom === name)
  if (user)
    throw forbidden('networkInUse', `network ${name} is the configuration of network ${user.name}: remove that first`)
}
