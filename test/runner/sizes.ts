// Which test files the short run has, and how the full run is divided into shards.
import { recordedTime, testName } from './times.js'

/** The CPU time up to which a file is in the short run. */
const QUICK_CPU_S = 3

/** The slower files that the short run has too: a few labs for the main job, and each feature's decisions. */
export const ALWAYS_RUN: readonly string[] = [
  'docs/deploy',
  'integration/cluster',
  'integration/docker-walk-swarm',
  'integration/stack',
  'integration/volume-backups',
  'api/access/users',
  'manager/alerts/incidents',
  'manager/allocator/allocator',
  'manager/backups/backup-service',
  'manager/backups/restores',
  'manager/ca/join',
  'manager/log-retention/retention',
  'manager/maintenance/reboot',
  'manager/orchestrator/failed-updates',
  'manager/orchestrator/replicated',
  'manager/problems/monitor',
  'manager/deploys/deployments/deployments',
  'manager/volumes/groups',
  'manager/volumes/unknown-copies',
  'package/deb',
  'raft/log/durable-log',
  'simulation/cluster/address-job',
  'simulation/cluster/barriers',
  'simulation/cluster/projects/projects',
  'simulation/cluster/projects/variants',
  'simulation/cluster/protection',
  'simulation/cluster/restore-points',
  'simulation/cluster/standby',
]

export const isInShortRun = (file: string): boolean =>
  recordedTime(file).cpuS <= QUICK_CPU_S || ALWAYS_RUN.includes(testName(file))

/** One of `count` parts of a run. `number` starts at 1. */
export interface Shard {
  readonly number: number
  readonly count: number
}

/** Parses "2/3". Returns null for anything else. */
export function parseShard(text: string): Shard | null {
  const [, number = 0, count = 0] = (/^(\d{1,2})\/(\d{1,2})$/.exec(text) ?? []).map(Number)
  return number >= 1 && number <= count ? { number, count } : null
}

/** Returns the files of one shard. Each file is in exactly one, and all shards have about the same CPU time. */
export function filesOfShard(files: readonly string[], { number, count }: Shard): string[] {
  const totals = new Array<number>(count).fill(0)
  const own: string[] = []
  for (const file of [...files].sort().sort((a, b) => recordedTime(b).cpuS - recordedTime(a).cpuS)) {
    const emptiest = totals.indexOf(Math.min(...totals))
    totals[emptiest]! += recordedTime(file).cpuS
    if (emptiest === number - 1) own.push(file)
  }
  return own
}
