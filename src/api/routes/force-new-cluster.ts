// The options of `swarm init --force-new-cluster`. The cluster exists already, so they are applied as updates.
import { AnySpec, type Cluster, type NodeAvailability, ObjectKind } from '#proto'
import { isJsonObject } from '../../common/json-fields.js'
import type { ControlApi } from '../../manager/index.js'
import { update } from '../cluster-objects.js'
import { type ClusterSpecJson, clusterSpecFrom, clusterSpecJson } from '../convert/swarm.js'

/** Fields of a spec in which 0 is a value. In all others, clients send it for "not given". */
const NULLABLE = [
  'TaskHistoryRetentionLimit',
  'KeepOldSnapshots',
  'VolumeHomes',
  'RebootSchedule',
  'AutoRebalance',
  'LogRetentionSeconds',
  'LogRetentionBytes',
]

type Json = Readonly<Record<string, unknown>>

/** `present` with the fields that `given` sets. */
function merged(present: Json, given: Json): Json {
  const result = { ...present }
  for (const [name, value] of Object.entries(given)) {
    const old = present[name]
    if (isJsonObject(value) && isJsonObject(old)) result[name] = merged(old, value)
    else if (value || (value !== null && NULLABLE.includes(name))) result[name] = value
  }
  return result
}

const hasSettings = (given: Json): boolean =>
  Object.entries(given).some(([name, value]) =>
    isJsonObject(value) ? hasSettings(value) : value || (value !== null && NULLABLE.includes(name)),
  )

/** Changes the settings that the request names, and no others. Without any, it does not need the new leader. */
export async function applySettings(
  control: () => ControlApi,
  cluster: () => Promise<Cluster>,
  given: ClusterSpecJson,
): Promise<void> {
  if (!hasSettings({ ...given })) return
  const { id, meta, spec } = await cluster()
  const next = clusterSpecFrom(merged({ ...clusterSpecJson(spec!) }, { ...given }))
  const query = { version: String(meta?.version?.index) }
  await control().update(update(ObjectKind.KIND_CLUSTER, id, query, AnySpec.create({ cluster: next })))
}

export async function applyAvailability(
  control: ControlApi,
  id: string,
  availability: NodeAvailability,
): Promise<void> {
  const { meta, spec } = (await control.get({ kind: ObjectKind.KIND_NODE, reference: id })).object!.node!
  const query = { version: String(meta?.version?.index) }
  await control.update(update(ObjectKind.KIND_NODE, id, query, AnySpec.create({ node: { ...spec!, availability } })))
}
