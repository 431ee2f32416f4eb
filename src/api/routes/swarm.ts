import { Readable } from 'node:stream'
import type { FastifyInstance } from 'fastify'
import { AnySpec, type Cluster, NodeAvailability, ObjectKind } from '#proto'
import type { DataPathJson } from '../../common/api/node.js'
import { invalid, unavailable } from '../../common/index.js'
import { someOf } from '../../common/list-of.js'
import { LOG_RETENTION_SECONDS } from '../../common/rules/log-retention.js'
import { warnOfForeignAddress } from '../address-warning.js'
import { reportFlags } from '../audit/report.js'
import { swarmChangeFlags } from '../audit/swarm-changes.js'
import { object, type ShapeOf } from '../body.js'
import { update } from '../cluster-objects.js'
import type { ApiModules } from '../contract.js'
import { dataPathFrom } from '../convert/data-path.js'
import { withNewerClusterFields } from '../convert/newer-fields.js'
import { availabilities } from '../convert/state-names.js'
import { CLUSTER_SPEC_BODY, clusterSpecFrom, swarmJson } from '../convert/swarm.js'
import { IN_SWARM } from '../in-swarm.js'
import { bool, type Query, text } from '../query.js'
import { bodyOf } from '../streams.js'
import { warnInHeader, warnUnknownFields } from '../unknown-fields.js'
import { applyAvailability, applySettings } from './force-new-cluster.js'

const INIT: ShapeOf<InitBody> = {
  ListenAddr: 'string',
  AdvertiseAddr: 'string',
  DataPathAddr: 'string',
  DataPathPort: 'uint32',
  DataPath: 'string',
  DataPathMTU: 'number',
  DefaultAddrPool: 'string[]',
  ForceNewCluster: 'boolean',
  SubnetSize: 'uint32',
  AutoLockManagers: 'boolean',
  Availability: 'string',
  Spec: CLUSTER_SPEC_BODY,
}
const JOIN: ShapeOf<JoinBody> = {
  ListenAddr: 'string',
  AdvertiseAddr: 'string',
  DataPathAddr: 'string',
  BehindNAT: 'boolean',
  RemoteAddrs: 'string[]',
  JoinToken: 'string',
  Availability: 'string',
}

interface InitBody extends DataPathJson {
  ListenAddr?: string
  AdvertiseAddr?: string
  DataPathAddr?: string
  DataPathPort?: number
  DefaultAddrPool?: string[] | null
  ForceNewCluster?: boolean
  SubnetSize?: number
  AutoLockManagers?: boolean
  Availability?: string
  Spec?: Parameters<typeof clusterSpecFrom>[0] | null
}

interface JoinBody {
  ListenAddr?: string
  AdvertiseAddr?: string
  DataPathAddr?: string
  BehindNAT?: boolean
  RemoteAddrs?: string[] | null
  JoinToken?: string
  Availability?: string
}

function notEmpty(what: string, address: string | undefined): string {
  if (!address) throw invalid('badAddress', `invalid ${what} "": invalid empty address`)
  return address
}

/** The calls about the cluster and this node's place in it. */
export function registerSwarm(app: FastifyInstance, m: ApiModules): void {
  const control = () => m.cluster.control()
  const cluster = async (): Promise<Cluster> => {
    const { objects } = await control().list({ kind: ObjectKind.KIND_CLUSTER, filters: [] })
    const c = objects[0]?.cluster
    if (!c) throw invalid('noCluster', 'the cluster object is missing')
    return c
  }

  app.get('/swarm', async () => swarmJson(await cluster()))

  app.post('/swarm/init', async (request, reply) => {
    const b = object<InitBody>(request.body, INIT, 'swarm init')
    warnUnknownFields(m, reply, b, INIT)
    const spec = clusterSpecFrom(b.Spec ?? {})
    const availability = availabilities.from(b.Availability, NodeAvailability.ACTIVE)
    const isRecovery = Boolean(b.ForceNewCluster) && m.cluster.state().localNodeState !== 'inactive'
    const id = await m.cluster.init({
      // A cluster that continues has an address already.
      listenAddress: isRecovery ? (b.ListenAddr ?? '') : notEmpty('ListenAddr', b.ListenAddr),
      advertiseAddress: b.AdvertiseAddr ?? '',
      dataPathAddress: b.DataPathAddr ?? '',
      dataPathPort: b.DataPathPort || 4789,
      dataPath: dataPathFrom(b),
      defaultAddressPool: b.DefaultAddrPool ?? [],
      subnetSize: b.SubnetSize || 24,
      forceNewCluster: isRecovery,
      requiresLostQuorum: bool(request.query as Query, 'requireLostQuorum'),
      availability,
      spec: {
        ...spec,
        logRetentionSeconds: (spec.logRetentionSeconds ?? LOG_RETENTION_SECONDS) || null,
        volumeHomes: spec.volumeHomes ?? true,
        autoLockManagers: spec.autoLockManagers || (b.AutoLockManagers ?? false),
      },
    })
    if (isRecovery) {
      const AutoLockManagers = spec.autoLockManagers || (b.AutoLockManagers ?? false)
      await applySettings(control, cluster, { ...b.Spec, EncryptionConfig: { AutoLockManagers } })
      if (availability !== NodeAvailability.ACTIVE) await applyAvailability(control(), id, availability)
      if (b.DataPathPort || b.DefaultAddrPool?.length) warnInHeader(reply, FIXED_SETTINGS_WARNING)
    } else if (b.ForceNewCluster) warnInHeader(reply, 'this node was not part of a swarm, so the new swarm is empty')
    await warnOfForeignAddress(m, reply)
    // Fastify sends strings as they are, but the response has to be a JSON string.
    return reply.type('application/json').send(JSON.stringify(id))
  })

  app.post('/swarm/join', async (request, reply) => {
    const b = object<JoinBody>(request.body, JOIN, 'swarm join')
    warnUnknownFields(m, reply, b, JOIN)
    // A complete request goes on to the node: a member with an expired certificate may join again.
    const isComplete = b.RemoteAddrs?.length && b.RemoteAddrs.every(Boolean) && b.JoinToken && b.ListenAddr
    if (!isComplete && m.cluster.state().localNodeState !== 'inactive') throw unavailable('inSwarm', IN_SWARM)
    if (!b.RemoteAddrs || b.RemoteAddrs.length === 0)
      throw invalid('noRemote', 'at least 1 RemoteAddr is required to join')
    const remoteAddresses = b.RemoteAddrs.map((a) => notEmpty('remoteAddr', a?.trim()))
    if (!b.JoinToken)
      throw invalid(
        'noToken',
        'A valid join token is necessary to join this cluster; a manager shows it with: docker swarm join-token worker',
      )
    await m.cluster.join({
      listenAddress: notEmpty('ListenAddr', b.ListenAddr),
      advertiseAddress: b.AdvertiseAddr ?? '',
      dataPathAddress: b.DataPathAddr ?? '',
      isBehindNat: b.BehindNAT || undefined,
      remoteAddresses,
      token: b.JoinToken.trim(),
      availability: availabilities.from(b.Availability, NodeAvailability.ACTIVE),
    })
    await warnOfForeignAddress(m, reply)
    return reply.code(200).send()
  })

  // Both calls are Shoal's own (docs/api.md).
  app.get('/swarm/backup', async (_, reply) => {
    const pieces = await m.cluster.backup()
    return reply.type('application/octet-stream').send(Readable.from(pieces, { objectMode: false }))
  })

  app.post('/swarm/restore', async (request, reply) => {
    const q = request.query as Query
    const key = request.headers['x-shoal-unlock-key']
    const id = await m.cluster.restore({
      listenAddress: text(q, 'listenAddr') || '0.0.0.0:2377',
      advertiseAddress: text(q, 'advertiseAddr'),
      dataPathAddress: text(q, 'dataPathAddr'),
      force: bool(q, 'force'),
      unlockKey: typeof key === 'string' ? key : '',
      file: bodyOf(request),
    })
    return reply.type('application/json').send(JSON.stringify(id))
  })

  app.post('/swarm/leave', async (request, reply) => {
    const names = [...m.engine.volumes.copies.active()].map((volume) => volume.name)
    const homes = names.filter((name) => m.volumeHomes?.hasHome(name)).sort()
    await m.cluster.leave(bool(request.query as Query, 'force'))
    if (homes.length > 0) {
      m.logger.warn('left the swarm as the home of volumes', { volumes: homes })
      warnInHeader(reply, homeWarning(homes))
    }
    return reply.code(200).send()
  })

  app.post('/swarm/update', async (request, reply) => {
    const q = request.query as Query
    const b = object<Parameters<typeof clusterSpecFrom>[0]>(request.body, CLUSTER_SPEC_BODY, 'swarm update')
    warnUnknownFields(m, reply, b, CLUSTER_SPEC_BODY)
    if (b.Name && b.Name !== 'default') warnInHeader(reply, 'Name has no effect: a swarm is always named default')
    const before = await cluster()
    const spec = clusterSpecFrom(withNewerClusterFields(b, before.spec, request.apiVersion))
    if (before.spec) reportFlags(request, swarmChangeFlags(before.spec, spec))
    await control().update(
      update(ObjectKind.KIND_CLUSTER, before.id, q, AnySpec.create({ cluster: spec }), {
        rotateWorkerToken: bool(q, 'rotateWorkerToken'),
        rotateManagerToken: bool(q, 'rotateManagerToken'),
        rotateUnlockKey: bool(q, 'rotateManagerUnlockKey'),
      }),
    )
    return reply.code(200).send()
  })

  app.get('/swarm/unlockkey', async () => ({ UnlockKey: await m.cluster.unlockKey() }))

  app.post('/swarm/unlock', async (request, reply) => {
    const b = object<{ UnlockKey?: string }>(request.body, { UnlockKey: 'string' }, 'swarm unlock')
    await m.cluster.unlock(b.UnlockKey ?? '')
    return reply.code(200).send()
  })
}

const FIXED_SETTINGS_WARNING =
  'the swarm keeps its data path port and its default address pools: --force-new-cluster cannot change them'

/** How many volumes a warning names. */
const HOMES_SHOWN_MAX = 10

function homeWarning(names: readonly string[]): string {
  return (
    `this node was the home of volume ${someOf(names, HOMES_SHOWN_MAX)}: the data stays on this host, ` +
    'and the tasks that use it wait. To move it, join the swarm again and run `shoal volume move`'
  )
}
