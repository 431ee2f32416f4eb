import { realpathSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { type Logger, systemClock } from '../common/index.js'
import type { ContainerView } from '../engine/index.js'
import { checkHost, type Finding, findingLines, type RequiredPort, type SocketMount } from '../host-check/index.js'
import { createCaClient, type ManagerTime } from '../manager/index.js'
import { NodeStateStore, splitHostPort } from '../node/index.js'
import { defaultBridge, missingNftablesFeatures } from '../overlay/index.js'
import type { DaemonOptions } from './options.js'
import { knownNetworkName } from './state-dir.js'
import { buildInfo } from './system-info.js'
import { metricsAddress, parseHost } from './validate-options.js'

const MANAGER_PORT = 2377
const DATA_PATH_PORT = 4789

/** The flags of `--check`. */
export interface CheckOutput {
  readonly json: boolean
  readonly verbose: boolean
}

/**
 * Runs the host check with the daemon's settings, and those of the swarm that the data root belongs to. No daemon has
 * to run; one that does passes its containers.
 */
export async function checkThisHost(
  o: DaemonOptions,
  top: string,
  containers?: readonly ContainerView[],
): Promise<Finding[]> {
  const swarm = await new NodeStateStore(join(o.dataRoot, 'swarm')).load().catch(() => null) // the daemon reports it
  const managers = (swarm?.state.remoteManagers ?? [])
    .map((m) => m.address)
    .filter((a) => a !== swarm?.state.advertiseAddress)
  return checkHost({
    dataRoot: o.dataRoot,
    dns: o.dns,
    mtu: o.mtu,
    packetRules: o.iptables,
    forwarding: o.ipForward,
    bridge: o.bridge && o.bridge !== 'none' ? o.bridge : defaultBridge(knownNetworkName(o.execRoot)),
    ports: requiredPorts(
      o,
      swarm && { isManager: swarm.identity.role === 'manager', listen: swarm.state.listenAddress },
    ),
    ...(containers && { socketMounts: containers.flatMap(socketMounts) }),
    nowMs: systemClock.now(),
    builtMs: Date.parse(buildInfo(top).buildTime),
    managerTime: () => firstManagerTime(managers),
    missingNftablesFeatures,
  })
}

/** The Unix sockets of this host that a running container has as bind mounts. */
function socketMounts({ name, state, config, mounts }: ContainerView): SocketMount[] {
  if (state.pid === 0) return []
  const service = config.Labels?.['com.docker.swarm.service.name'] ?? null
  return mounts.flatMap(({ type, source }) => {
    try {
      if (type !== 'bind' || !statSync(source).isSocket()) return []
      return [{ container: name, service, pid: state.pid, source: realpathSync(source) }]
    } catch {
      return [] // the source is gone, so a restart would not help
    }
  })
}

/**
 * The ports that a daemon with these settings needs; pure. `swarm`: the node's state, null on a host in no swarm, which
 * needs the swarm's ports later or never.
 */
export function requiredPorts(
  o: Pick<DaemonOptions, 'hosts' | 'tls' | 'metricsAddr'>,
  swarm: { readonly isManager: boolean; readonly listen: string } | null,
): RequiredPort[] {
  const tcp = { protocol: 'tcp' as const, isForLater: false }
  return [
    ...o.hosts.flatMap((host): RequiredPort[] => {
      const where = parseHost(host, o.tls)
      return where.kind === 'tcp' ? [{ ...tcp, port: where.port, use: 'the API', flag: '--host' }] : []
    }),
    ...(o.metricsAddr === ''
      ? []
      : [{ ...tcp, port: metricsAddress(o.metricsAddr).port, use: 'metrics', flag: '--metrics-addr' }]),
    {
      protocol: 'tcp',
      port: swarm ? splitHostPort(swarm.listen, MANAGER_PORT, 'listen address').port : MANAGER_PORT,
      use: "a swarm's managers",
      flag: 'docker swarm init --listen-addr',
      isForLater: !swarm?.isManager,
    },
    {
      protocol: 'udp',
      port: DATA_PATH_PORT,
      use: "a swarm's overlay networks",
      flag: 'docker swarm init --data-path-port',
      isForLater: swarm === null,
    },
  ]
}

/** The time of the first manager that answers. */
async function firstManagerTime(managers: readonly string[]): Promise<ManagerTime | null> {
  const ca = createCaClient({ clock: systemClock })
  const answers = managers.map(async (address) => {
    const time = await ca.timeOf(address)
    if (!time) throw new Error(`${address} does not answer`)
    return time
  })
  return Promise.any(answers).catch(() => null)
}

/** Prints the findings, and gives the exit status: 1 if something cannot work. */
export async function printCheck(o: DaemonOptions, top: string, { json, verbose }: CheckOutput): Promise<0 | 1> {
  const all = await checkThisHost(o, top)
  process.stdout.write(json ? `${JSON.stringify(all)}\n` : findingLines(all, verbose))
  return all.some((f) => f.severity === 'fault') ? 1 : 0
}

/** Logs what the check finds wrong. It never rejects. */
export async function logCheck(o: DaemonOptions, top: string, logger: Logger): Promise<void> {
  try {
    for (const { check, severity, message } of await checkThisHost(o, top))
      if (severity !== 'ok') logger[severity === 'fault' ? 'error' : 'warn']('host check', { check, finding: message })
  } catch (error) {
    logger.warn('failed to check the host', { error: String(error) })
  }
}
