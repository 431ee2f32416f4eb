import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import type { Skipped, VolumeSource } from '../contract.js'
import { listIfExists, parseJsonObject, readBolt, readJson, stringMap } from '../files.js'

/**
 * The label that dockerd gives to volumes without a name since version 23. For older ones only the form of the name
 * shows it.
 */
const ANONYMOUS_LABEL = 'com.docker.volume.anonymous'

interface Known {
  readonly driver: string
  readonly labels: Record<string, string> | null
  readonly options: Record<string, string> | null
}

/**
 * Reads the volumes. Those of the local driver are the directories of volumes/; metadata.db has the labels of all, and
 * the drivers of the others.
 */
export async function readVolumes(root: string): Promise<{ volumes: VolumeSource[]; left: Skipped[] }> {
  const directory = join(root, 'volumes')
  const left: Skipped[] = []
  const known = new Map<string, Known>()
  const records: (readonly [string, Buffer])[] = []
  let note: string | null = null
  try {
    records.push(...((await readBolt(join(directory, 'metadata.db')))?.bucket('volumes')?.values() ?? []))
  } catch (e) {
    // The volumes' data are elsewhere.
    note = 'without its labels'
    left.push({ kind: 'volumes', name: 'labels, and volumes of plugins', reason: (e as Error).message })
  }
  for (const [name, value] of records)
    try {
      const r = parseJsonObject(value, `the record of volume ${name}`)
      known.set(name, {
        driver: String(r.Driver || 'local'),
        labels: stringMap(r.Labels),
        options: stringMap(r.Options),
      })
    } catch (e) {
      left.push({ kind: 'volumes', name, reason: (e as Error).message })
    }
  const volumes: VolumeSource[] = []
  for (const name of await listIfExists(directory)) {
    const own = await stat(join(directory, name))
    const k = known.get(name)
    if (!own.isDirectory() || (k && k.driver !== 'local')) continue
    known.delete(name)
    try {
      const volume = await localVolume(join(directory, name), name, k)
      volumes.push({ ...volume, createdMs: own.ctimeMs, note: volume.note ?? note })
    } catch (e) {
      left.push({ kind: 'volumes', name, reason: (e as Error).message })
    }
  }
  for (const [name, k] of known)
    if (k.driver === 'local')
      left.push({ kind: 'volumes', name, reason: `its directory ${join(directory, name)} is gone` })
    else volumes.push({ name, ...k, isAnonymous: isAnonymous(name, k.labels), createdMs: 0, data: null, note: null })
  return { volumes, left }
}

const isAnonymous = (name: string, labels: Record<string, string> | null): boolean =>
  labels !== null && ANONYMOUS_LABEL in labels ? true : /^[0-9a-f]{64}$/.test(name)

async function localVolume(path: string, name: string, k: Known | undefined): Promise<Omit<VolumeSource, 'createdMs'>> {
  const data = join(path, '_data')
  if (!(await stat(data).catch(() => null))?.isDirectory()) throw new Error(`${data} is missing`)
  const opts = (await readJson(join(path, 'opts.json'))) ?? {}
  const mount = {
    type: String(opts.MountType ?? ''),
    o: String(opts.MountOpts ?? ''),
    device: String(opts.MountDevice ?? ''),
  }
  const isMounted = mount.type !== '' && mount.device !== ''
  const size = Number((opts.Quota as { Size?: number } | undefined)?.Size ?? 0)
  return {
    name,
    driver: 'local',
    labels: k?.labels ?? null,
    options: isMounted ? Object.fromEntries(Object.entries(mount).filter(([, v]) => v !== '')) : null,
    isAnonymous: isAnonymous(name, k?.labels ?? null),
    // What is mounted there is stored elsewhere, and will be mounted again.
    data: isMounted ? null : data,
    note: !isMounted && size > 0 ? `without its limit of ${size} bytes` : null,
  }
}
