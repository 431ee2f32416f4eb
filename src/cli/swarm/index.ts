import { joinHostPort } from '../../common/host-port.js'
import type { Int64 } from '../../common/int64.js'
import { CLUSTER_NAME_LABEL } from '../../common/rules/cluster-name.js'
import { parseDataPathMtu, parseDataPathName, wireGuardPort } from '../../common/rules/data-path.js'
import { parseLogRetention } from '../../common/rules/log-retention.js'
import { parseSize } from '../../common/size.js'
import { type Cli, type Command, collect, collectList, Exit, unsigned } from '../command.js'
import { helpText } from '../flags.js'
import { duration64, int64, uint64 } from '../int64-flags.js'
import { readKey } from '../stdin.js'
import { registerBackup } from './backup.js'
import { externalCa, registerCa } from './ca.js'
import { clearTextSpec, requireDataPath } from './data-path.js'
import { registerMaintenance } from './maintenance.js'
import { registerOperations } from './operations.js'
import { registerRaft } from './raft.js'
import { registerRebalance } from './rebalance.js'
import { registerRecover } from './recover.js'
import { registerRegistries } from './registries.js'

interface SwarmJson {
  ID: string
  Version: { Index: number }
  Spec: Record<string, Record<string, unknown>>
  JoinTokens: { Worker: string; Manager: string }
  DataPath?: string
  DataPathPort: number
}

interface Info {
  Swarm: {
    NodeID: string
    NodeAddr: string
    LocalNodeState: string
    ControlAvailable: boolean
    BehindNAT?: boolean
    RemoteManagers: { NodeID: string; Addr: string }[] | null
  }
}

const LISTEN = '0.0.0.0:2377'

function specFlags(c: Command): Command {
  return c
    .option('--auto-rebalance', 'rebalance tasks when the nodes have been stable for five minutes after a change')
    .option('--autolock', 'require an unlock key to start a stopped manager')
    .option('--cert-expiry <duration>', 'validity period for node certificates', duration64)
    .option('--cluster-name <name>', 'name of the cluster in alerts, or "" for its ID')
    .option(
      '--deny-egress <ranges>',
      'addresses, subnets or "metadata" that tasks cannot connect to, or "off"; replaces the list',
      collect,
    )
    .option('--dispatcher-heartbeat <duration>', 'heartbeat period', duration64)
    .option('--external-ca <spec>', 'protocol=cfssl,url=... (repeatable)', collect)
    .option('--log-retention <duration>', 'how long to keep the logs of services and gateways, such as 7d, or "off"')
    .option('--log-retention-size <bytes>', 'disk space for kept logs on each node (default 1GiB)')
    .option('--max-snapshots <n>', 'number of additional Raft snapshots to retain', uint64)
    .option('--reboot-schedule <cron>', 'when to reboot the nodes that require it, such as "0 4 * * 0", or "off"')
    .option('--snapshot-interval <n>', 'log entries between Raft snapshots', uint64)
    .option('--task-history-limit <n>', 'task history retention limit per slot (-1 for no limit)', int64)
    .option('--volume-homes', 'tasks wait for the node that has their volume, instead of failing over without it')
}

interface SpecFlags {
  autoRebalance?: boolean
  autolock?: boolean
  certExpiry?: Int64
  clusterName?: string
  denyEgress?: string[]
  dispatcherHeartbeat?: Int64
  externalCa?: string[]
  logRetention?: string
  logRetentionSize?: string
  maxSnapshots?: Int64
  rebootSchedule?: string
  snapshotInterval?: Int64
  taskHistoryLimit?: Int64
  volumeHomes?: boolean
}

/** Returns the ranges that `--deny-egress` names. An empty value stays, so that the daemon refuses it. */
const deniedRanges = ({ denyEgress = [] }: SpecFlags): string[] =>
  denyEgress.join().toLowerCase() === 'off' ? [] : denyEgress.flatMap((list) => list.split(','))

/** Applies the given flags to a specification. */
function mergeSpec(spec: SwarmJson['Spec'], f: SpecFlags): object {
  const ca = (f.externalCa ?? []).map(externalCa)
  return {
    ...spec,
    Orchestration: {
      ...spec.Orchestration,
      ...(f.taskHistoryLimit !== undefined ? { TaskHistoryRetentionLimit: f.taskHistoryLimit } : {}),
    },
    Raft: {
      ...spec.Raft,
      ...(f.snapshotInterval !== undefined ? { SnapshotInterval: f.snapshotInterval } : {}),
      ...(f.maxSnapshots !== undefined ? { KeepOldSnapshots: f.maxSnapshots } : {}),
    },
    Dispatcher: {
      ...spec.Dispatcher,
      ...(f.dispatcherHeartbeat !== undefined ? { HeartbeatPeriod: f.dispatcherHeartbeat } : {}),
    },
    CAConfig: {
      ...spec.CAConfig,
      ...(f.certExpiry !== undefined ? { NodeCertExpiry: f.certExpiry } : {}),
      ...(ca.length > 0 ? { ExternalCAs: ca } : {}),
    },
    ...(f.clusterName !== undefined ? { Labels: { ...spec.Labels, [CLUSTER_NAME_LABEL]: f.clusterName } } : {}),
    ...(f.autolock !== undefined ? { EncryptionConfig: { AutoLockManagers: f.autolock } } : {}),
    ...(f.denyEgress !== undefined ? { DenyEgress: deniedRanges(f) } : {}),
    ...(f.autoRebalance !== undefined ? { AutoRebalance: f.autoRebalance } : {}),
    ...logRetentionSpec(f),
    ...(f.rebootSchedule !== undefined ? { RebootSchedule: f.rebootSchedule === 'off' ? '' : f.rebootSchedule } : {}),
    ...(f.volumeHomes !== undefined ? { VolumeHomes: f.volumeHomes } : {}),
  }
}

/** The fields that the flags of log retention set. */
function logRetentionSpec({ logRetention, logRetentionSize }: SpecFlags): Record<string, number> {
  const bytes = logRetentionSize === undefined ? undefined : parseSize(logRetentionSize)
  if (bytes === null || bytes === 0)
    throw new Exit(1, `invalid log retention size ${JSON.stringify(logRetentionSize)}: use 16MiB to 256GiB`)
  return {
    ...(logRetention !== undefined && { LogRetentionSeconds: parseLogRetention(logRetention) }),
    ...(bytes !== undefined && { LogRetentionBytes: bytes }),
  }
}

async function showKey(cli: Cli): Promise<void> {
  const { UnlockKey } = await (await cli.api()).get<{ UnlockKey: string }>('/swarm/unlockkey')
  cli.out(
    `To unlock a swarm manager after it restarts, run the \`shoal swarm unlock\`\ncommand and provide the following key:\n\n    ${UnlockKey}\n\nRemember to store this key in a password manager, since without it you\nwill not be able to restart the manager.\n`,
  )
}

async function joinCommand(cli: Cli, role: 'worker' | 'manager', token: string): Promise<string> {
  const { Swarm } = await (await cli.api()).get<Info>('/info')
  const own = Swarm.RemoteManagers?.find((r) => r.NodeID === Swarm.NodeID)
  return `To add a ${role} to this swarm, run the following command:\n\n    shoal swarm join --token ${token} ${own?.Addr ?? joinHostPort({ host: Swarm.NodeAddr, port: 2377 })}\n\n`
}

/** The error when dockerd has ignored an option that only Shoal has. */
const ignoredBy = (option: string): Exit =>
  new Exit(1, `the daemon does not support ${option}, and has ignored it: leave the swarm, and try again with shoald`)

export function registerSwarm(parent: Command, cli: Cli): void {
  specFlags(parent.command('init').description('Initialize a swarm'))
    .option('--advertise-addr <address>', 'advertised address or interface', '')
    .option('--availability <state>', 'availability: active, pause or drain', 'active')
    .option(
      '--data-path <mode>',
      'container traffic between nodes: vxlan for clear text, or wireguard (default if the address is public)',
    )
    .option('--data-path-addr <address>', 'address or interface of container traffic', '')
    .option(
      '--data-path-mtu <bytes>',
      'MTU of the path between nodes (default: that of the interface, with wireguard at most 1500)',
      unsigned,
    )
    .option('--data-path-port <port>', 'UDP port of container traffic', unsigned, 0)
    .option('--default-addr-pool <cidr>', 'pool for overlay networks (repeatable)', collectList)
    .option('--default-addr-pool-mask-length <bits>', 'subnet mask length of the default address pool', unsigned, 24)
    .option('--force-new-cluster', 'force create a new cluster from the current state')
    .option('--listen-addr <address>', 'address to listen on', LISTEN)
    .action(async (f: SpecFlags & Record<string, unknown>) => {
      const api = await cli.api()
      // The API takes an empty mode and an MTU of 0 for "not given".
      const mode = f.dataPath === undefined ? undefined : parseDataPathName(String(f.dataPath))
      const mtu = f.dataPathMtu === undefined ? undefined : parseDataPathMtu(Number(f.dataPathMtu))
      const { body: id, warning } = await api.postWithWarning<string>('/swarm/init', {
        body: {
          ListenAddr: f.listenAddr,
          AdvertiseAddr: f.advertiseAddr,
          DataPathAddr: f.dataPathAddr,
          DataPathPort: f.dataPathPort,
          DataPath: mode,
          DataPathMTU: mtu,
          DefaultAddrPool: f.defaultAddrPool ?? [],
          SubnetSize: f.defaultAddrPoolMaskLength,
          ForceNewCluster: f.forceNewCluster ?? false,
          AutoLockManagers: f.autolock === true,
          Availability: f.availability,
          Spec: { ...mergeSpec({}, f), ...clearTextSpec(mode) },
        },
      })
      const { JoinTokens, DataPath, DataPathPort } = await api.get<SwarmJson>('/swarm')
      if ((mode === 'wireguard' || mtu) && !DataPath)
        throw ignoredBy(mode === 'wireguard' ? '--data-path' : '--data-path-mtu')
      if (warning !== null) cli.err(`WARNING: ${warning}\n`)
      cli.out(`Swarm initialized: current node (${id}) is now a manager.\n\n`)
      cli.out(await joinCommand(cli, 'worker', JoinTokens.Worker))
      cli.out("To add a manager to this swarm, run 'shoal swarm join-token manager' and follow the instructions.\n\n")
      if (DataPath === 'wireguard')
        cli.out(
          `Container traffic between nodes is encrypted with WireGuard. Open ${wireGuardPort(DataPathPort)}/udp between all hosts, instead of ${DataPathPort}/udp.\n\n`,
        )
      if (f.autolock === true) await showKey(cli)
    })

  parent
    .command('join')
    .description('Join a swarm as a node')
    .argument('<host:port>')
    .option('--advertise-addr <address>', 'advertised address or interface', '')
    .option('--availability <state>', 'availability: active, pause or drain', 'active')
    .option('--behind-nat', 'other nodes cannot connect to this worker; needs a swarm with --data-path wireguard')
    .option('--data-path-addr <address>', 'address or interface of container traffic', '')
    .option('--listen-addr <address>', 'address to listen on', LISTEN)
    .option('--token <token>', 'join token', '')
    .action(async (remote: string, f: Record<string, unknown>) => {
      const api = await cli.api()
      const warning = await api.postForWarning('/swarm/join', {
        body: {
          ListenAddr: f.listenAddr,
          AdvertiseAddr: f.advertiseAddr,
          DataPathAddr: f.dataPathAddr,
          BehindNAT: f.behindNat || undefined,
          RemoteAddrs: [remote],
          JoinToken: f.token,
          Availability: f.availability,
        },
      })
      const { Swarm } = await api.get<Info>('/info')
      if (f.behindNat && !Swarm.BehindNAT) throw ignoredBy('--behind-nat')
      if (warning !== null) cli.err(`WARNING: ${warning}\n`)
      cli.out(
        Swarm.ControlAvailable ? 'This node joined a swarm as a manager.\n' : 'This node joined a swarm as a worker.\n',
      )
    })

  parent
    .command('join-token')
    .description('Show or rotate a join token')
    .argument('<role>', 'worker or manager')
    .option('-q, --quiet', 'only display the token')
    .option('--rotate', 'rotate the join token')
    .action(async (role: string, f: { quiet?: boolean; rotate?: boolean }) => {
      if (role !== 'worker' && role !== 'manager') throw new Exit(1, `unknown role ${role}`)
      const api = await cli.api()
      if (f.rotate) {
        const s = await api.get<SwarmJson>('/swarm')
        await api.post('/swarm/update', {
          query: {
            version: s.Version.Index,
            rotateWorkerToken: role === 'worker',
            rotateManagerToken: role === 'manager',
          },
          body: s.Spec,
        })
        if (!f.quiet) cli.out(`Successfully rotated ${role} join token.\n\n`)
      }
      const { JoinTokens } = await api.get<SwarmJson>('/swarm')
      const token = role === 'worker' ? JoinTokens.Worker : JoinTokens.Manager
      cli.out(f.quiet ? `${token}\n` : await joinCommand(cli, role, token))
    })

  parent
    .command('leave')
    .description('Leave the swarm')
    .option('-f, --force', 'force this node to leave, even if it is a manager')
    .action(async (f: { force?: boolean }) => {
      const warning = await (await cli.api()).postForWarning('/swarm/leave', { query: { force: f.force ?? false } })
      if (warning !== null) cli.err(`WARNING: ${warning}\n`)
      cli.out('Node left the swarm.\n')
    })

  const update = specFlags(parent.command('update').description('Update the swarm'))
  update.option('--data-path <mode>', 'vxlan accepts clear text between public addresses; the mode cannot be changed')
  update.action(async (f: SpecFlags & { dataPath?: string }) => {
    if (Object.values(f).every((v) => v === undefined)) return cli.out(helpText(update))
    const api = await cli.api()
    const s = await api.get<SwarmJson>('/swarm')
    const mode = f.dataPath === undefined ? undefined : parseDataPathName(f.dataPath)
    requireDataPath(parseDataPathName(s.DataPath ?? 'vxlan'), mode)
    const warning = await api.postForWarning('/swarm/update', {
      query: { version: s.Version.Index },
      body: { ...mergeSpec(s.Spec, f), ...clearTextSpec(mode, s.Spec.Labels) },
    })
    if (warning !== null) cli.err(`WARNING: ${warning}\n`)
    cli.out('Swarm updated.\n')
    if (f.autolock === true) await showKey(cli)
  })

  parent
    .command('unlock-key')
    .description('Show or rotate the unlock key')
    .option('-q, --quiet', 'only display the key')
    .option('--rotate', 'rotate the unlock key')
    .action(async (f: { quiet?: boolean; rotate?: boolean }) => {
      const api = await cli.api()
      if (f.rotate) {
        const s = await api.get<SwarmJson>('/swarm')
        await api.post('/swarm/update', {
          query: { version: s.Version.Index, rotateManagerUnlockKey: true },
          body: s.Spec,
        })
        if (!f.quiet) cli.out('Successfully rotated manager unlock key.\n\n')
      }
      const { UnlockKey } = await api.get<{ UnlockKey: string }>('/swarm/unlockkey')
      if (!UnlockKey) throw new Exit(1, 'no unlock key is set')
      if (f.quiet) cli.out(`${UnlockKey}\n`)
      else await showKey(cli)
    })

  parent
    .command('unlock')
    .description('Unlock the swarm')
    .action(async () => {
      const api = await cli.api()
      const state = (await api.get<Info>('/info')).Swarm.LocalNodeState
      if (state === 'inactive') throw new Exit(1, 'Error: This node is not part of a swarm')
      if (state !== 'locked') throw new Exit(1, 'Error: swarm is not locked')
      if (process.stdin.isTTY) cli.err('Enter unlock key: ')
      await api.post('/swarm/unlock', { body: { UnlockKey: await readKey() } })
    })
  registerBackup(parent, cli)
  registerCa(parent, cli)
  registerOperations(parent, cli)
  registerRaft(parent, cli)
  registerRebalance(parent, cli)
  registerMaintenance(parent, cli)
  registerRecover(parent, cli)
  registerRegistries(parent, cli)
}
