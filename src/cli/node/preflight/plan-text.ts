// The plan of `swarm create` and `node add`, as the user sees it. Pure.
import type { DataPathName } from '../../../common/rules/data-path.js'
import { align } from '../../format/table.js'
import { linkMtu, type Plan } from './plan.js'

/** The smallest MTU of a swarm that leaves containers the 1280 bytes that IPv6 needs (RFC 8200). */
const IPV6_MTU_MIN: Readonly<Record<DataPathName, number>> = { vxlan: 1280 + 50, wireguard: 1280 + 110 }

/** Returns a table of the hosts that were inspected, the data path, and the warnings. */
export function planText({ hosts, addresses, dataPath, mtu, problems }: Plan): string {
  const rows = hosts.flatMap((host) => {
    const { name, facts, member, isManager } = host
    if (!facts) return []
    const chosen = addresses.get(host)
    const action = `${facts.shoalVersion ? '' : 'install, '}add ${isManager ? 'manager' : 'worker'}`
    const memberAction = chosen?.isDefault ? 'keep' : 'change address'
    const cells = [
      name,
      `${facts.distribution} ${facts.architecture}`.trim(),
      facts.shoalVersion,
      chosen?.address,
      chosen && facts.addresses.length > 0 && (chosen.local?.interface ?? '(NAT)'),
      linkMtu(host, chosen),
      member ? memberAction : action,
    ]
    return cells.map((cell) => cell || '-').join('\t')
  })
  const table = align(['HOST\tSYSTEM\tSHOAL\tADDRESS\tINTERFACE\tMTU\tACTION', ...rows], { least: 0, apart: 3 })
  const warnings = problems.filter(({ severity }) => severity === 'warning')
  const encryption = dataPath === 'wireguard' ? 'encrypted' : 'not encrypted'
  const limit = mtu && mtu < IPV6_MTU_MIN[dataPath] ? ', which is too small for overlay networks with IPv6' : ''
  const summary = `Data path: ${dataPath}, ${encryption}${mtu ? `, MTU ${mtu}` : ''}${limit}\n`
  return table + summary + warnings.map(({ message }) => `WARNING: ${message}\n`).join('')
}
