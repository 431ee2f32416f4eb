// The plan of `swarm create` and `node add`, as the user sees it. Pure.
import { align } from '../../format/table.js'
import { linkMtu, type Plan } from './plan.js'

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
  const summary = `Data path: ${dataPath}, ${encryption}${mtu ? `, MTU ${mtu}` : ''}\n`
  return table + summary + warnings.map(({ message }) => `WARNING: ${message}\n`).join('')
}

const ENCRYPTION_REMEDIES = {
  prompt: '\nEncrypt it with WireGuard? This cannot be changed later. [y/N] ',
  new: ' To encrypt it, create the swarm with --data-path wireguard. Once it exists, that needs "shoal swarm leave --force" on each host first.\n',
  existing: ' Only networks that are created with --opt encrypted are protected in this swarm.\n',
}

/** Says that the plan's traffic would cross a public network without encryption, with the remedy for a new or existing swarm. */
export const unencryptedText = ({ unencrypted }: Plan, remedy: keyof typeof ENCRYPTION_REMEDIES): string =>
  `WARNING: ${unencrypted[0]} is a public address, and traffic between containers on different nodes is not encrypted.${ENCRYPTION_REMEDIES[remedy]}`
