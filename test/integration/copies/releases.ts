// The stack files that sequences deploy.
import type { Rng } from '../../../src/common/index.js'
import { pick } from '../operations/generator.js'
import type { Labels, Release } from './driver.js'

const LAYOUTS: readonly Release['services'][] = [
  { app: ['db'] },
  { app: ['db', 'files'] },
  { app: ['db', 'files'] },
  { app: ['db'], web: ['files'] },
]
const GROUPS: readonly Labels[] = [
  {},
  { 'shoal.group': 'none' },
  { 'shoal.group': 'data' },
  { 'shoal.group': 'data' },
  { 'shoal.group': 'other' },
]
const SIZE: Labels = { 'shoal.size': '256M', 'shoal.restore-points': '1d' }
const STANDBY: Labels = { ...SIZE, 'shoal.standby': '20s' }
const AUTOMATIC: Labels = { ...STANDBY, 'shoal.failover.max-loss': '10m', 'shoal.failover.after': '20s' }
const STORAGE: readonly Labels[] = [{}, {}, {}, {}, {}, { 'shoal.size': 'none' }, SIZE, STANDBY, STANDBY, AUTOMATIC]

export const firstRelease = (rng: Rng): Release =>
  relabelled(rng, { version: 1, needsWorker: rng.random() < 0.7, services: pick(rng, LAYOUTS), volumes: {} })

/** The release with new labels on its volumes. They usually agree on their group. */
export function relabelled(rng: Rng, release: Release): Release {
  const mounts = Object.values(release.services)
  // A manager that is busy with a batch takes long to create a file system, and all sequences would wait for it.
  const storage = release.needsWorker ? pick(rng, STORAGE) : {}
  // With a standby, all volumes of a task have to be in one group.
  const needsGroup = 'shoal.standby' in storage && mounts.some((volumes) => volumes.length > 1)
  const common = needsGroup ? { 'shoal.group': 'data' } : pick(rng, GROUPS)
  const labels = (): Labels => ({ ...storage, ...(needsGroup || rng.random() < 0.8 ? common : pick(rng, GROUPS)) })
  return { ...release, volumes: Object.fromEntries(mounts.flat().map((volume) => [volume, labels()])) }
}
