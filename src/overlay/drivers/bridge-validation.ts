import { invalid } from '../../common/index.js'
import { BRIDGE_OPTION, validIpv6 } from '../bridge-options.js'
import type { LocalNetworkSpec } from '../contract.js'
import { GATEWAY_MODES } from '../firewall/host-table.js'
import { validateInterfaceName } from '../interface-name.js'
import { isIpv4 } from '../ip.js'

const TRUSTED_INTERFACES = 'com.docker.network.bridge.trusted_host_interfaces'
const BOOLEAN = /^(true|false|1|0|t|f|yes|no|on|off)$/i

/** Checks the options of a new bridge network. Pure. @throws invalid */
export function checkBridgeOptions({
  name,
  options,
  internal,
}: Pick<LocalNetworkSpec, 'name' | 'options' | 'internal'>): void {
  const check = (option: string, code: string, problemOf: (value: string) => string | null): void => {
    const value = options[option]
    const problem = value ? problemOf(value) : null
    if (problem !== null) throw invalid(code, `network ${name}: ${option}${problem}`, { option })
  }
  const interfaceName = (text: string): string | null => {
    const problem = validateInterfaceName(text)
    return problem && `: ${problem}`
  }
  check(BRIDGE_OPTION.name, 'bridgeName', interfaceName)
  check(BRIDGE_OPTION.interfacePrefix, 'networkOption', (prefix) => interfaceName(`${prefix}0`))
  check(BRIDGE_OPTION.sourceAddress, 'hostAddress', (v) => (isIpv4(v) ? null : `=${v} is not an IPv4 address`))
  check(BRIDGE_OPTION.sourceAddress6, 'hostAddress', (v) => (validIpv6(v) ? null : `=${v} is not an IPv6 address`))
  check(BRIDGE_OPTION.hostBinding, 'hostAddress', (v) =>
    isIpv4(v) || validIpv6(v) ? null : `=${v} is not an IP address`,
  )
  for (const option of [BRIDGE_OPTION.icc, BRIDGE_OPTION.masquerade, BRIDGE_OPTION.inhibitIpv4])
    check(option, 'networkOption', (v) => (BOOLEAN.test(v) ? null : `=${v} is invalid: use true or false`))
  for (const option of [BRIDGE_OPTION.gatewayMode4, BRIDGE_OPTION.gatewayMode6])
    check(option, 'networkOption', (mode) => {
      if (!GATEWAY_MODES.some((known) => known === mode)) return `=${mode} is invalid: use ${GATEWAY_MODES.join(', ')}`
      return mode === 'isolated' && !internal
        ? '=isolated can only be used for an internal network: add --internal'
        : null
    })
  check(
    TRUSTED_INTERFACES,
    'networkOption',
    () =>
      ` is not supported: use ${BRIDGE_OPTION.gatewayMode4}=routed to reach published ports at the containers' addresses`,
  )
}

/** The options that a built-in driver does not use. Plugins have options of their own. Pure. */
export function unusedNetworkOptions(driver: string, options: Readonly<Record<string, string>>): string[] {
  const known: readonly string[] = Object.values(BRIDGE_OPTION)
  const names = Object.keys(options)
  if (driver === 'bridge') return names.filter((name) => !known.includes(name))
  if (!['overlay', 'macvlan', 'ipvlan'].includes(driver)) return []
  return names.filter((name) => /^com\.docker\.network\.(bridge\.|host_ipv[46]$)/.test(name))
}
