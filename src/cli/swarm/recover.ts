import { X509Certificate } from 'node:crypto'
import type { NodeJson } from '../../common/api/node.js'
import type { Api } from '../api.js'
import { type Cli, type Command, confirm, Exit } from '../command.js'
import { NOTICE_DELAY_MS } from '../polling.js'
import { requestRotation, type SwarmJson } from './ca.js'

interface Info {
  readonly Name: string
  readonly Swarm: {
    readonly NodeID: string
    readonly LocalNodeState: string
    readonly ControlAvailable: boolean
    readonly Error: string
    readonly RemoteManagers: readonly { readonly NodeID: string; readonly Addr: string }[] | null
  }
}

const POLL_MS = 500
/** How long to wait. A new leader needs a moment, and so does renewing an expired certificate. */
const DEADLINE_MS = 60_000

export function registerRecover(parent: Command, cli: Cli): void {
  parent
    .command('recover')
    .description('Recover a swarm that has lost quorum, or whose certificates have all expired')
    .option('--advertise-addr <address>', 'advertised address or interface', '')
    .option('-f, --force', 'do not prompt for confirmation')
    .action(async (f: { advertiseAddr: string; force?: boolean }) => {
      const api = await cli.api()
      const info = await api.get<Info>('/info')
      const others = mayRecover(info)
      await confirm(cli, f.force, recoveryPrompt(info, others))
      await api.post('/swarm/init', {
        query: { requireLostQuorum: '1' },
        body: { AdvertiseAddr: f.advertiseAddr, ForceNewCluster: true, Spec: {} },
      })
      await waitForRecovery(api, cli)
      const nextSteps = (await hasLockedOutNodes(api)) ? REJOIN_STEPS : others.length > 0 ? NEXT_STEPS : ''
      cli.out(`The swarm is recovered, with ${info.Name} as its only manager.\n${nextSteps}`)
    })
}

/** The addresses of the other managers. Throws if there is nothing to recover, or if it cannot be done from here. */
export function mayRecover({ Name, Swarm }: Info): readonly string[] {
  const others = (Swarm.RemoteManagers ?? []).filter((r) => r.NodeID !== Swarm.NodeID).map((r) => r.Addr)
  if (Swarm.LocalNodeState === 'inactive')
    throw new Exit(1, `${Name} is not part of a swarm; to restore a backup, run: shoal swarm restore FILE`)
  if (Swarm.LocalNodeState === 'locked') throw new Exit(1, `${Name} is locked; first run: shoal swarm unlock`)
  if (!Swarm.ControlAvailable)
    throw new Exit(
      1,
      `${Name} is not a manager and has no copy of the swarm state; run this on one of: ${others.join(', ')}`,
    )
  if (Swarm.Error === '') throw new Exit(1, 'the swarm has a leader: there is nothing to recover')
  return others
}

/** The confirmation prompt. It says what can be lost and which managers are removed. */
export const recoveryPrompt = ({ Name, Swarm }: Info, others: readonly string[]): string =>
  `${Swarm.Error}\n\n${Name} has a copy of the swarm state: services, networks, secrets, configs and nodes. A swarm with ${Name} as its only manager
can be recovered from it. Changes made just before the failure may be lost.
${others.length > 0 ? `These managers will be removed: ${others.join(', ')}. If most of them can be restarted, do that instead.\nIf they still run without ${Name}, all their changes since then are lost: first run shoal status on one of them.\n` : ''}`

const NEXT_STEPS = `Running nodes keep their tasks. Nodes with expired certificates rejoin automatically within a day.
Start the removed managers one at a time, and wait until shoal node ls shows each as Ready: together they could regain
quorum in the old swarm. Remove permanently lost nodes with: shoal node rm --force NODE
`

const REJOIN_STEPS = `Its root CA had expired, and was replaced. On each other node, run the command that shoal swarm join-token manager or
shoal swarm join-token worker prints here, managers one at a time. They are down until then, and keep their IDs and volumes.
`

/** Goes by the manager's clock, as the manager does. */
async function replaceExpiredRoot(api: Api): Promise<void> {
  const { SystemTime } = await api.get<{ SystemTime: string }>('/info')
  const swarm = await api.get<SwarmJson>('/swarm')
  if (isExpired(swarm.TLSInfo.TrustRoot, SystemTime)) await requestRotation(api, swarm, {})
}

/** Whether another node trusts only an expired root. An earlier `swarm ca --rotate` may have replaced that. */
async function hasLockedOutNodes(api: Api): Promise<boolean> {
  try {
    const { SystemTime, Swarm } = await api.get<Info & { SystemTime: string }>('/info')
    const { TLSInfo } = await api.get<SwarmJson>('/swarm')
    const nodes = await api.get<NodeJson[]>('/nodes')
    return nodes.some(({ ID, Description }) => {
      const own = Description.TLSInfo?.TrustRoot
      return ID !== Swarm.NodeID && own && !own.includes(TLSInfo.TrustRoot) && isExpired(own, SystemTime)
    })
  } catch {
    return false // the swarm is recovered, and `shoal status` names such nodes too
  }
}

const isExpired = (root: string, now: string): boolean =>
  new X509Certificate(root).validToDate.getTime() <= Date.parse(now)

async function waitForRecovery(api: Api, cli: Cli): Promise<void> {
  const deadline = performance.now() + DEADLINE_MS
  for (let shown = ''; ;) {
    const { Swarm } = await api.get<Info>('/info')
    if (Swarm.LocalNodeState === 'active' && Swarm.Error === '') return
    // It fails until this manager leads, and is tried again.
    await replaceExpiredRoot(api).catch(() => {})
    if (performance.now() > deadline) throw new Exit(1, `the swarm has not recovered yet: ${Swarm.Error}`)
    const isSlow = performance.now() > deadline - DEADLINE_MS + NOTICE_DELAY_MS
    if (isSlow && Swarm.Error !== shown) {
      cli.err(`waiting for the swarm to recover: ${Swarm.Error}\n`)
      shown = Swarm.Error
    }
    await new Promise((resolve) => setTimeout(resolve, POLL_MS))
  }
}
