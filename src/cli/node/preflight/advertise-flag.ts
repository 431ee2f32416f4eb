// The values of `--advertise-addr [HOST=]ADDRESS` in `swarm create` and `node add`. Pure.
import { Exit } from '../../../common/exit.js'
import { hostOf, isUnspecified, splitHostPort } from '../../../common/host-port.js'
import { parseIp } from '../../../common/ip.js'
import { MANAGER_PORT } from '../../../common/rules/advertise-address.js'

export const ADVERTISE_HELP = 'address or interface that new nodes advertise; HOST=ADDRESS for one host (repeatable)'

/**
 * Returns the address or interface that is given for each host, by its name. HOST is an argument of the command, with
 * or without its user and port. Of several values without a HOST, the last one applies to the remaining hosts.
 *
 * @throws Exit
 */
export function parseAdvertiseFlags(values: readonly string[], names: readonly string[]): Map<string, string> {
  const given = new Map<string, string>()
  for (const value of values.filter((v) => v.includes('='))) {
    const key = value.slice(0, value.lastIndexOf('='))
    const address = value.slice(key.length + 1)
    const [name, second] = names.includes(key) ? [key] : names.filter((n) => shortNames(n).includes(key))
    if (name === undefined || second !== undefined)
      throw new Exit(
        1,
        `--advertise-addr ${value} does not name one of the hosts: use ${names.join(' or ')} before "="`,
      )
    if (given.has(name)) throw new Exit(1, `--advertise-addr is given twice for ${name}: remove one`)
    checkAddress(address, value)
    given.set(name, address)
  }
  const common = values.findLast((v) => !v.includes('='))
  if (!common) return given
  checkAddress(common, common)
  const remaining = names.filter((name) => !given.has(name))
  if (remaining.length > 1 && parseIp(hostOf(common)))
    throw new Exit(
      1,
      `--advertise-addr ${common} fits only one host: specify an interface, or name its host with --advertise-addr HOST=${common}`,
    )
  for (const name of remaining) given.set(name, common)
  return given
}

/** Returns HOST:PORT and HOST of USER@HOST:PORT. */
function shortNames(name: string): string[] {
  const withoutUser = name.replace(/^ssh:\/\//, '').replace(/^.*@/, '')
  return [withoutUser, hostOf(withoutUser)]
}

function checkAddress(address: string, value: string): void {
  if (address === '' || isUnspecified(splitHostPort(address, MANAGER_PORT, '--advertise-addr').host))
    throw new Exit(1, `invalid --advertise-addr ${value}: use a non-zero IP address or the name of an interface`)
}
