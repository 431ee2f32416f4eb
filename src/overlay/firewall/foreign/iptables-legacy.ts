import { execFile } from 'node:child_process'
import { readFile, realpath } from 'node:fs/promises'
import { promisify } from 'node:util'
import { programPath } from '../../find-program.js'
import { ACCEPT_PASSED_XT, FILTER_RELAYED_XT, OUTDATED_FILTER_RELAYED_XT, USER_CHAIN } from '../pass-mark.js'
import { type ListedRule, parseSaved, placeAccept } from './chains.js'
import type { Hook } from './nftables.js'

const run = promisify(execFile)

/** How long to wait for another iptables that holds the lock, in seconds. */
const LOCK_SECONDS = '5'

const FAMILIES = {
  ip: { program: 'iptables-legacy', names: '/proc/net/ip_tables_names' },
  ip6: { program: 'ip6tables-legacy', names: '/proc/net/ip6_tables_names' },
} as const

/** Whether this network namespace has iptables-legacy's filter table, which its first use creates. */
export const hasLegacyTable = async (family: 'ip' | 'ip6'): Promise<boolean> =>
  (await readFile(FAMILIES[family].names, 'utf8').catch(() => '')).split('\n').includes('filter')

/**
 * Puts our rules into the tables of iptables-legacy, or removes them. These tables are no part of nftables, so only
 * their own program can change them.
 */
export async function reconcileLegacy(
  family: 'ip' | 'ip6',
  hooks: readonly Hook[],
  withUserChain: boolean,
): Promise<void> {
  if (!(await hasLegacyTable(family))) return
  const program = await programPath(FAMILIES[family].program)
  if (program === null) return
  const chains = parseSaved(family, (await run(`${program}-save`, ['-t', 'filter'])).stdout)
  const byName = new Map(chains.map((c) => [c.name, c]))
  const change = (...args: string[]) => run(program, ['-w', LOCK_SECONDS, ...args])
  for (const hook of ['forward', 'input'] as const) {
    const chain = byName.get(hook.toUpperCase())
    if (!chain) continue
    const mine = chain.rules.filter((r) => r.isOurs).map((r) => r.handle)
    const { remove, insert } = hooks.includes(hook) ? placeAccept(chain, byName) : { remove: mine, insert: null }
    // Rules are removed from the last to the first, because each removal changes the numbers of those after it. The new
    // rule comes last, so its number must allow for the removed ones.
    for (const n of remove.toReversed()) await change('-D', chain.name, String(n))
    if (!insert) continue
    const place = insert.before ?? chain.rules.length + 1
    const left = place - remove.filter((n) => n < place).length
    await change('-I', chain.name, String(left), ...ACCEPT_PASSED_XT.split(' '))
  }
  const isJump = (r: ListedRule): boolean => r.verdict !== null && 'to' in r.verdict && r.verdict.to === USER_CHAIN
  const jumps = byName.get('FORWARD')?.rules.some(isJump)
  const relayFilters = byName.get('INPUT')?.rules.map((r) => r.relayFilter) ?? []
  const filtersRelay = relayFilters.includes('current')
  const removeOutdated = async (): Promise<void> => {
    if (relayFilters.includes('outdated')) await change('-D', 'INPUT', ...OUTDATED_FILTER_RELAYED_XT.split(' '))
  }
  const user = byName.get(USER_CHAIN)
  if (!withUserChain) {
    // As with nftables, the chain is only removed if nobody needs it.
    if (user?.rules.length !== 0 || byName.has('DOCKER')) return
    if (jumps) await change('-D', 'FORWARD', '-j', USER_CHAIN)
    if (filtersRelay) await change('-D', 'INPUT', ...FILTER_RELAYED_XT.split(' '))
    await removeOutdated()
    await change('-X', USER_CHAIN)
    return
  }
  if (!user && !(await isDefaultIptables(program))) return
  if (!user) await change('-N', USER_CHAIN)
  if (!jumps) await change('-I', 'FORWARD', '-j', USER_CHAIN)
  if (family === 'ip6' && !filtersRelay) await change('-I', 'INPUT', ...FILTER_RELAYED_XT.split(' '))
  await removeOutdated()
}

/** Whether `iptables` on this host is this program. */
async function isDefaultIptables(program: string): Promise<boolean> {
  const path = await programPath('iptables')
  return path !== null && (await realpath(path)) === (await realpath(program))
}
