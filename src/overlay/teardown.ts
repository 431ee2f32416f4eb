import { existsSync } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { KeyedMutex, type Logger, systemClock, systemRng } from '../common/index.js'
import { stopResolver } from './dns/resolver-supervisor.js'
import { DELETE_BLACKHOLE } from './encryption/wireguard-tunnels.js'
import { ForeignFirewalls } from './firewall/foreign/firewalls.js'
import { loadNetNative } from './native.js'
import { type OverlayOptionsInput, overlayOptions } from './options.js'
import { removePolicyTables } from './policy/host-filters.js'

/**
 * Removes everything from the kernel that a daemon has left: namespaces, links, tables, and the rules in tables of
 * others. Its containers have to be ended before.
 */
export async function removeNetworks(input: OverlayOptionsInput, logger: Logger): Promise<void> {
  const options = overlayOptions(input)
  const native = loadNetNative()
  await stopResolver({ native, options })
  const netns = join(options.runDir, 'netns')
  for (const name of existsSync(netns) ? await readdir(netns) : []) await native.netnsDelete(join(netns, name))
  const links = (await native.netLinks(null)).filter((l) => l.alias.startsWith(`${options.instance}:`))
  for (const { name } of links) await native.netLink(null, [{ op: 'linkDel', name, tolerate: ['ENODEV'] }])
  await native.netLink(null, [DELETE_BLACKHOLE])
  const kernelIpv6 = existsSync('/proc/sys/net/ipv6')
  const ctx = { options, native, clock: systemClock, rng: systemRng, log: logger, locks: new KeyedMutex(), kernelIpv6 }
  if (options.packetRules) await new ForeignFirewalls(ctx).removeRules()
  await removePolicyTables(ctx)
  for (const table of [options.instance, `${options.instance}-cluster`])
    await native.netNft(null, `add table inet ${table}\ndelete table inet ${table}\n`)
}
