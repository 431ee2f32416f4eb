// What a daemon has on record of its host's networks, compared with the kernel: nothing may be missing, and nothing left over.
import { existsSync, readdirSync } from 'node:fs'
import { basename, join } from 'node:path'
import { RESET_CHAIN } from '../../../src/overlay/balancer/reset-rules.js'
import { loadNetNative } from '../../../src/overlay/native.js'
import type { SandboxRecord } from '../../../src/overlay/sandbox/sandbox-state.js'
import { recordOf } from '../../../src/overlay/swarm/network-state.js'
import { containerWants, hostWants, overlayWants, type Wants } from './audit-plan.js'
import { type Place, type Records, recordsOf } from './audit-records.js'

const native = loadNetNative()

const quiet = (dev: string): boolean => dev === 'lo'

/** Links with their masters, addresses, and routes of one namespace, as lines. */
async function has(netns: string): Promise<string[]> {
  const [links, addresses, routes] = await Promise.all([
    native.netLinks(netns),
    native.netAddresses(netns),
    native.netRoutes(netns),
  ])
  return [
    ...links.filter((l) => !quiet(l.name)).map((l) => `link ${l.name} ${l.master || '-'}${l.up ? '' : ' down'}`),
    ...addresses
      .filter((a) => !quiet(a.dev) && !a.address.startsWith('fe80:'))
      .map((a) => `address ${a.dev} ${a.address}/${a.prefix}`),
    ...routes
      .filter((r) => !r.to.startsWith('fe80:'))
      .map((r) => `route ${r.to} ${r.via || '-'} ${r.dev}${r.table === 254 ? '' : ` table ${r.table}`}`),
  ]
}

/** A table's chains, and its sets' elements, as lines; what refuses gone addresses for a while is left out. */
async function tableLines(netns: string, table: string): Promise<string[]> {
  let text: string
  try {
    text = await native.netNft(netns, `list table ${table}`)
  } catch {
    return []
  }
  const sets = [...text.matchAll(/^\t(?:set|map) (\S+) \{([\s\S]*?)^\t\}/gm)].flatMap(([, name, body]) =>
    (/elements = \{([\s\S]*?)\}/.exec(body!)?.[1] ?? '')
      .split(',')
      .map((e) => e.replace(/\s+/g, ' ').trim())
      .filter((e) => e !== '' && name !== 'dead')
      .map((e) => `${table}: ${name} { ${e} }`),
  )
  const chains = [...text.matchAll(/^\tchain (\S+) \{([\s\S]*?)^\t\}/gm)]
    .filter(([, name]) => name !== RESET_CHAIN)
    .flatMap(([, name, body]) => body!.split('\n').map((rule) => `${table}: ${name}: ${rule.trim()}`))
  return [...sets, ...chains]
}

function differences(where: string, wanted: readonly string[], found: readonly string[]): string[] {
  const a = new Set(wanted)
  const b = new Set(found)
  return [
    ...[...a].filter((x) => !b.has(x)).map((x) => `${where}: missing: ${x}`),
    ...[...b].filter((x) => !a.has(x)).map((x) => `${where}: left over: ${x}`),
  ]
}

/**
 * Wanted tables are loaded into a namespace of their own and listed there, so that both sides are in the kernel's words. `texts`: what
 * loads them; of several for one table any will do.
 */
async function tables(scratch: string, where: string, netns: string, wants: Wants['tables']): Promise<string[]> {
  const wrong: string[] = []
  for (const { table, texts } of wants) {
    const found = await tableLines(netns, table)
    let least: string[] | null = null
    for (const text of texts) {
      if (text !== '') await native.netNft(scratch, text)
      const d = differences(where, text === '' ? [] : await tableLines(scratch, table), found)
      if (!least || d.length < least.length) least = d
    }
    wrong.push(...(least ?? []))
  }
  return wrong
}

/** Each line is one thing that is missing or left over; none: all agree. `scratch`: a namespace that nobody else uses. */
export async function disagreements(place: Place, scratch: string): Promise<string[]> {
  const r = recordsOf(place)
  const dir = join(place.runDir, 'netns')
  const own = r.sandboxes.filter((s) => s.netns !== null && typeof s.spec.mode === 'string')
  const namespaces = [...own.map((s) => basename(s.netns!)), ...r.cluster.map((n) => `ov-${n.network.id}`)]
  const wrong = differences('namespaces', namespaces, existsSync(dir) ? readdirSync(dir) : [])
  if (wrong.length > 0) return wrong // the rest would only say the same

  const host = await hostWants(r)
  const lines = [...host.lines, ...(await given(place.netns))]
  wrong.push(...differences('host', lines, await has(place.netns)))
  wrong.push(...(await tables(scratch, 'host', place.netns, host.tables)))
  for (const s of own) {
    const wants = containerWants(r, s)
    wrong.push(...differences(s.spec.name, wants.lines, await has(s.netns!)))
    wrong.push(...(await tables(scratch, s.spec.name, s.netns!, wants.tables)))
  }
  for (const n of r.cluster) {
    const wants = await overlayWants(r, n)
    const where = `overlay ${recordOf(n).name}`
    const netns = join(dir, `ov-${n.network.id}`)
    const links = (await has(netns)).filter((l) => l.startsWith('link '))
    wrong.push(...differences(where, wants.links, links), ...differences(where, wants.entries, wants.present))
  }
  return [...wrong, ...(await unanswered(r, own))]
}

/** What the lab gave the host: its cable. */
async function given(netns: string): Promise<string[]> {
  const dev = 'eth0'
  return (await has(netns)).filter((l) => new RegExp(`^(link ${dev} |address ${dev} |route \\S+ \\S+ ${dev}$)`).test(l))
}

/** The resolver has the sockets of all that have names, and of no others. */
async function unanswered(r: Records, own: readonly SandboxRecord[]): Promise<string[]> {
  const path = join(r.place.runDir, 'resolver.sock')
  const text = await native.localRequest(path, 'list\n', []).catch(() => '')
  const held = text
    .split('\n')
    .slice(1)
    .flatMap((l) => l.split('\t')[1] ?? [])
  const named = own.filter((s) => s.attachments.some((a) => a.record.dnsNames.length > 0)).map((s) => s.spec.id)
  const ids = new Set(own.map((s) => s.spec.id))
  return [
    ...named.filter((id) => !held.includes(id)).map((id) => `resolver: missing: ${id}`),
    ...held.filter((id) => !ids.has(id)).map((id) => `resolver: left over: ${id}`),
  ]
}
