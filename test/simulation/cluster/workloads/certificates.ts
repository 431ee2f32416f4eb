// CA rotations, autolock, expiry and managers that cannot start. Every node has to end up as the store describes it.
import { AnySpec, type ClusterSpec, NodeRole, ObjectKind, UpdateRequest } from '#proto'
import { conflict, ShoalError } from '../../../../src/common/index.js'
import { writeDurable } from '../../../../src/common/state-files.js'
import {
  createRoot,
  newSigningRequest,
  prepareRotation,
  rootExpiryMs,
  signer,
  signLeaf,
} from '../../../../src/manager/ca/index.js'
import { formatUnlockKey } from '../../../../src/manager/index.js'
import { victimOf } from '../commands.js'
import type { StepContext, Workload } from '../contract.js'
import type { Host } from '../model/host.js'
import type { Simulation } from '../simulation.js'

const updateCluster = (sim: Simulation, change: (spec: ClusterSpec) => Partial<ClusterSpec>, rotateUnlockKey = false) =>
  sim.call(({ control }) => {
    const { id, meta, spec: old } = sim.view().cluster()!
    const spec = AnySpec.create({ cluster: { ...old!, ...change(old!) } })
    return control.update(
      UpdateRequest.create({ kind: ObjectKind.KIND_CLUSTER, id, version: meta!.version, spec, rotateUnlockKey }),
    )
  })

export const rotateCa = (sim: Simulation): Promise<unknown> =>
  updateCluster(sim, ({ ca }) => ({ ca: { ...ca!, forceRotate: Number(ca!.forceRotate) + 1 } }))

/** Rotates to a root that expires after `ms`. The control API would test it by a TLS handshake, which goes by the real time. */
export async function rotateToExpiringCa(sim: Simulation, ms: number): Promise<void> {
  const lifeMs = rootExpiryMs(Buffer.from((await createRoot(0)).cert))
  const { cert, key } = await createRoot(sim.clock.now() + ms - lifeMs)
  const given = { cert: Buffer.from(cert), key: Buffer.from(key) }
  const rotation = await prepareRotation(sim.view().cluster()!, given, sim.clock.now(), null)
  await sim.leaderStore().update((tx) => {
    const cluster = tx.cluster()!
    tx.update('cluster', { ...cluster, rootCa: { ...cluster.rootCa!, rotation } })
  })
}

/** Turning it on again rotates the unlock key. */
export const setAutolock = (sim: Simulation, isOn: boolean): Promise<unknown> =>
  updateCluster(sim, () => ({ autoLockManagers: isOn }), isOn)

/** Unlocks managers, also with earlier keys, and joins nodes again whose certificates have expired, as the manual asks. */
class Operator {
  readonly #unlockKeys = new Set<string>()
  readonly #busy = new Set<Host>()

  constructor(private readonly sim: Simulation) {
    sim.onCommit(() => this.#unlockKeys.add(formatUnlockKey(sim.view().cluster()!.unlockKey)))
    sim.clock.every(2000, () => {
      for (const host of sim.hosts.filter((h) => !this.#busy.has(h))) {
        this.#busy.add(host)
        void this.#repair(host).then(() => this.#busy.delete(host))
      }
    })
  }

  async #repair(host: Host): Promise<void> {
    const { sim } = this
    const state = () => host.daemon?.node.state()
    for (const key of this.#unlockKeys)
      if (state()?.localNodeState === 'locked') await host.command((node) => node.unlock(key)).catch(unlessRefused)
    const remoteAddresses = sim.raft.members.map((m) => m.address).filter((a) => a !== host.managerAddress)
    if (!state()?.error.includes('swarm join --token') || remoteAddresses.length === 0) return
    const token = sim.view().cluster()!.rootCa![`${roleOf(host)}Token`]
    await host
      .command((node) => node.join({ ...host.addresses, remoteAddresses, token, availability: 0 }))
      .catch(unlessRefused)
  }
}

function unlessRefused(error: unknown): void {
  if (!(error instanceof ShoalError)) throw error
}

const roleOf = ({ sim, nodeId }: Host): 'manager' | 'worker' =>
  sim.view().get('node', nodeId)?.role === NodeRole.MANAGER ? 'manager' : 'worker'

/** Stops the daemon for `ms`, and replaces its certificate by one that expires at once. */
export async function expireCertificate(host: Host, ms: number): Promise<void> {
  const { sim } = host
  const identity = host.daemon?.node.place()?.identity
  const { root, intermediate, trust } = signer(sim.view().cluster()!)
  if (!host.isConnected || identity?.ca !== trust) throw conflict('busy', `${host.name} has no current certificate`)
  // The modelled Raft has no TLS, so it would not exclude this member.
  if (roleOf(host) === 'manager' && sim.hosts.some((h) => h !== host && roleOf(h) === 'manager'))
    throw conflict('busy', `${host.name} is one of several managers`)
  const role = sim.grpc.tls.chainOf(identity.cert).peerCertificate.subject.OU === 'swarm-manager' ? 'manager' : 'worker'
  if (role !== roleOf(host)) throw conflict('busy', `the role of ${host.name} is changing`)
  const stopped = host.killDaemon(ms)
  const { csr } = await newSigningRequest(identity.key)
  const about = { nodeId: host.nodeId, clusterId: sim.clusterId, role, intermediate } as const
  const cert = await signLeaf(root, csr, { ...about, nowMs: sim.clock.now(), expiryMs: 0 })
  await writeDurable(`${host.swarmDir}/certificates/swarm-node.crt`, cert)
  await stopped
}

async function occupyPort(context: StepContext): Promise<void> {
  const host = victimOf(context)
  host.portUsers++
  await host.killDaemon(1000)
  await context.sim.clock.sleep(context.step.durationS * 1000)
  host.portUsers--
}

export function* nodeDifferences(host: Host, clockOffsetMs = 0): Iterable<string> {
  const { sim, name, daemon } = host
  const cluster = sim.view().cluster()!
  const { localNodeState, error, controlAvailable } = daemon?.node.state() ?? {}
  if (localNodeState !== 'active' || error) return yield `${name} is ${localNodeState}: ${error}`
  const file = (path: string): string => host.readFile(`certificates/${path}`)!
  const [role, cert, ca] = [roleOf(host), file('swarm-node.crt'), Buffer.from(cluster.rootCa!.cert).toString()]
  const isManager = role === 'manager'
  if (file('swarm-root-ca.crt') !== ca || cluster.rootCa!.rotation) yield `${name} trusts an old root`
  if (!sim.grpc.tls.accepts({ ca, nowMs: sim.clock.now() + clockOffsetMs }, cert))
    yield `${name} has no valid certificate`
  if (sim.grpc.tls.chainOf(cert).peerCertificate.subject.OU !== `swarm-${role}`)
    yield `${name} has no ${role}'s certificate`
  const parts = {
    'running manager': controlAvailable,
    'Raft log': host.raftId !== 0,
    vote: sim.raft.members.some((m) => m.nodeId === host.nodeId),
  }
  for (const [part, has] of Object.entries(parts))
    if (has !== isManager) yield `${name} is a ${role} ${has ? 'with' : 'without'} a ${part}`
  if (file('swarm-node.key').includes('ENCRYPTED') !== (isManager && cluster.unlockKey.length > 0))
    yield `the encryption of the key of ${name} does not follow autolock`
}

export const nodeFacts: Workload = {
  actions: [],
  checks: [
    { name: 'node-facts', end: (sim, fail) => sim.hosts.flatMap((host) => [...nodeDifferences(host)]).forEach(fail) },
  ],
}

export const certificates: Workload = {
  needs: [nodeFacts],
  setUp: async (sim) => void sim.state(Operator),
  actions: [
    { name: 'rotate CA', run: ({ sim }) => rotateCa(sim) },
    { name: 'autolock', run: ({ sim, rng }) => setAutolock(sim, rng.random() < 0.7) },
    { name: 'expired certificate', isFault: true, run: (c) => expireCertificate(victimOf(c), c.step.durationS * 1000) },
    { name: 'manager port in use', isFault: true, run: occupyPort },
  ],
}
