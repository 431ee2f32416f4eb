// Empties a running lab for the next exercise, which is quicker than starting its daemons again.
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { call } from '../api-client.js'
import { SHOALD } from '../binaries.js'
import { configFile } from '../host-settings.js'
import type { Lab } from '../lab.js'
import { diffHosts, hostDir, type LabHost, type LabPlan } from '../plan.js'

const STEP = { timeoutMs: 30_000 }

/** Whether a plan has only what a running lab can gain and lose. */
const isPlain = (plan: LabPlan): boolean =>
  !(
    plan.ipv6Only ||
    plan.diskBytes ||
    plan.simulated ||
    plan.natSites?.length ||
    plan.shared?.length ||
    plan.images?.length
  ) && !plan.hosts.some((host) => host.hasMappedAddress)

/** Whether the user has written to a host's own directories. */
function hasOwnFiles(host: LabHost): boolean {
  const dir = hostDir(host)
  const written = JSON.parse(readFileSync(join(dir, 'daemon.written.json'), 'utf8')) as { text: string }
  if (written.text !== readFileSync(configFile(host), 'utf8')) return true
  return ['srv', 'mnt'].some((own) => readdirSync(join(dir, own)).length > 0)
}

/** Takes a host out of its swarm, and removes all that its daemon has. Returns whether it is like a new one then. */
async function empty(host: LabHost): Promise<boolean> {
  const send = <T>(method: string, path: string): Promise<T> => call<T>(host.socket, method, path, STEP)
  const prune = (kind: string, filters: object): Promise<unknown> =>
    send('POST', `/${kind}/prune?filters=${encodeURIComponent(JSON.stringify(filters))}`)
  if (hasOwnFiles(host)) return false
  const info = (): Promise<{ Containers: number; Images: number; Swarm: { LocalNodeState: string } }> =>
    send('GET', '/info')
  // A host that is in no swarm refuses.
  await send('POST', '/swarm/leave?force=1').catch(() => {})
  for (const { Id } of await send<{ Id: string }[]>('GET', '/containers/json?all=1'))
    await send('DELETE', `/containers/${Id}?force=1`)
  await prune('networks', {})
  await prune('volumes', { all: ['true'] })
  await prune('images', { dangling: ['false'] })
  const { Containers, Images, Swarm } = await info()
  const { Volumes } = await send<{ Volumes: unknown[] | null }>('GET', '/volumes')
  return Containers + Images + (Volumes?.length ?? 0) === 0 && Swarm.LocalNodeState === 'inactive'
}

/**
 * Leaves a lab with only those hosts that `plan` has too, empty and in no swarm. Returns false if the lab has to be
 * created again instead. The caller holds `lab.exclusive`.
 */
export async function resetLab(lab: Lab, plan: LabPlan): Promise<boolean> {
  const before = lab.plan
  const isSame = before.subnet === plan.subnet && lab.record.engine.path === SHOALD
  if (!lab.isRunning || !isSame || !plan.swarm || !isPlain(before) || !isPlain(plan)) return false
  const { resized, reconfigured } = diffHosts(before, plan)
  const unchanged = plan.hosts.filter((host) => !resized.includes(host) && !reconfigured.includes(host))
  const candidates = before.hosts.filter(
    (host) => lab.isResponsive(host) && unchanged.some((h) => h.name === host.name),
  )
  await lab.heal()
  const isEmpty = await Promise.all(candidates.map((host) => empty(host).catch(() => false)))
  const hosts = candidates.filter((_, i) => isEmpty[i])
  if (hosts.length === 0) return false
  await lab.replan({ ...before, hosts, publish: [], stacks: {}, gateway: false })
  return true
}
