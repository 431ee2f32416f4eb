import { join } from 'node:path'
import { failoverMaxLossMs, isKind } from '../../common/index.js'
import { dropsRawSockets, fenceObstacle, LEASE_MS, LEASE_PORT } from '../../common/rules/volume-failover.js'
import type { ContainerFences, ContainerView, Engine } from '../../engine/index.js'
import { native } from '../../runtime/index.js'
import type { FencedContainer } from './contract.js'
import { FailoverAgent, type FailoverAgentModules } from './failover-agent.js'
import { type LeaseNative, LeaseProcess } from './lease-process.js'
import { PROGRAM_TIMEOUT_MS, RENEW_MS } from './options.js'
import { recordFiles } from './record-files.js'

/** Others, such as gVisor and Kata Containers, do not send through the network namespace's IP stack. */
const FENCED_RUNTIMES = ['', 'shoal', 'runc', 'crun', 'io.containerd.runc.v2']

/** Creates the failover agent for this host's engine. */
export function createFailoverAgent(
  dirs: { readonly dataRoot: string; readonly execRoot: string; readonly nativeDir: string },
  modules: Pick<FailoverAgentModules, 'clock' | 'logger' | 'state'> & { readonly engine: Engine },
): FailoverAgent {
  const { containers, volumes } = modules.engine
  const containerOf = (user: string): FencedContainer[] => {
    try {
      return [fencedContainer(containers.get(user))]
    } catch (caught) {
      if (isKind(caught, 'notFound')) return []
      throw caught
    }
  }
  return new FailoverAgent({
    ...modules,
    copies: volumes.copies,
    containersOf: (name) => volumes.copies.mounts(name).flatMap(containerOf),
    fenceStore: recordFiles(join(dirs.dataRoot, 'failover', 'fences')),
    grantStore: recordFiles(join(dirs.dataRoot, 'failover', 'grants')),
    program: new LeaseProcess(
      {
        program: join(dirs.nativeDir, 'shoal-lease'),
        socket: join(dirs.execRoot, 'lease.sock'),
        port: LEASE_PORT,
        peerPort: LEASE_PORT,
        leaseMs: LEASE_MS,
        renewMs: RENEW_MS,
        timeoutMs: PROGRAM_TIMEOUT_MS,
        renewalsDir: join(dirs.execRoot, 'gateway', 'config'),
      },
      { ...modules, native: native() as unknown as LeaseNative },
    ),
  })
}

/** For the engine, which is created before the agent. */
export function containerFences(agent: () => FailoverAgent): ContainerFences {
  const volumesOf = ({ mounts }: ContainerView): string[] =>
    mounts.flatMap((m) => (m.type === 'volume' ? agent().fenceName(m.name) : []))
  return {
    // A task can arrive before its volume has the labels of its mount.
    fencedVolume: (container) =>
      volumesOf(container).find((name) => agent().needsFence(name)) ??
      container.hostConfig.Mounts?.find((mount) => failoverMaxLossMs(mount.VolumeOptions?.Labels))?.Source ??
      null,
    validate: (container) => agent().validate(fencedContainer(container), volumesOf(container)),
    admit: (container) => agent().admit(fencedContainer(container), volumesOf(container)),
  }
}

function fencedContainer({ name, networkMode, sandboxKey, hostConfig }: ContainerView): FencedContainer {
  const isShared = networkMode === 'host' || networkMode.startsWith('container:')
  const runtime = hostConfig.Runtime ?? ''
  const lacksRawSockets = dropsRawSockets(hostConfig.CapDrop ?? [])
  const obstacle =
    fenceObstacle({
      networks: [networkMode],
      isPrivileged: hostConfig.Privileged === true,
      addedCapabilities: hostConfig.CapAdd ?? [],
    }) ||
    (FENCED_RUNTIMES.includes(runtime) ? '' : `uses the runtime ${runtime}`) ||
    (lacksRawSockets ? '' : 'has the capability NET_RAW until it is restarted')
  return { name, netns: isShared ? '' : sandboxKey, obstacle }
}
