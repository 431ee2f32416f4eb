import { spawnSync } from 'node:child_process'

/**
 * The seed of randomized unit tests and simulations, below 2^28: SHOAL_SEED, or the start of the commit's hash. Each
 * commit tries other cases, and a second run of one commit repeats the first.
 */
export function commitSeed(): number {
  if (process.env.SHOAL_SEED) return Number(process.env.SHOAL_SEED)
  const commit = spawnSync('git', ['rev-parse', 'HEAD'], { encoding: 'utf8' }).stdout ?? ''
  return Number.parseInt(commit.slice(0, 7), 16) || 1
}
