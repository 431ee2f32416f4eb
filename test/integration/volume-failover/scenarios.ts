// What can fail around a volume with a standby, and what has to follow.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { open, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { discardUnflushedWrites } from '../../../src/lab/host-disk.js'
import { processesIn } from '../../../src/lab/kernel.js'
import { fillDisk, freeDisk } from '../operations/disk.js'
import { clock, type Lab, type LabHost } from '../support.js'
import type { ClusterOptions } from './cluster.js'
import type { Round } from './round.js'

export interface Scenario extends ClusterOptions {
  /** Hosts that it leaves off are started afterwards, and partitions are healed. */
  run(round: Round, lab: Lab, number: number): Promise<void>
}

/** Long enough for a lease to expire, and for a standby to take over. */
const [PAST_LEASE_S, PAST_TAKEOVER_S] = [25, 70]
const DATABASES = ['postgres', 'mariadb', 'sqlite'] as const
const SUPERBLOCK = { offset: 65536, bytes: 4096 }

/** The longest come first. */
export const SCENARIOS: Readonly<Record<string, Scenario>> = {
  'stale-standby': {
    async run(r, lab) {
      await lab.killDaemon(r.home)
      await r.expectService(50)
      await r.powerOff(r.home)
      await r.expectNoService(PAST_TAKEOVER_S)
      await r.cluster.untilProblem('failover_refused')
      await r.failOver()
    },
  },
  'home-dies': {
    stores: DATABASES,
    async run(r) {
      await r.powerOff(r.home)
      await r.expectFailover()
      await r.cluster.untilVolume('the third host is the standby', (v) => v.Standby?.Hostname === r.third.name)
    },
  },
  'both-die-standby-returns': {
    async run(r, lab) {
      await r.powerOff(r.home, r.standby)
      await lab.start(r.standby)
      await r.expectNoService(PAST_TAKEOVER_S)
      await r.failOver()
    },
  },
  'disk-dies': {
    async run(r) {
      r.cluster.faulty = r.home
      await discardUnflushedWrites(r.home)
      await r.expectFailover()
      await r.powerOff(r.home)
    },
  },
  'home-cut-off': {
    async run(r, lab) {
      await lab.changeFaults(() => [
        { id: 1, from: [r.home.name], to: [r.standby.name, r.third.name], oneWay: false, impairment: null },
      ])
      // Its own client still reaches it, so only the fence can end the answers.
      await Promise.all([r.untilServed(r.home), r.expectNoService(PAST_LEASE_S)])
      await r.expectFailover()
    },
  },
  'home-dies-shortest-wait': {
    after: '20s',
    async run(r) {
      await r.powerOff(r.home)
      await r.expectFailover()
    },
  },
  'home-frozen': {
    async run(r, lab) {
      await lab.freeze(r.home)
      await r.expectFailover()
      await lab.thaw(r.home)
    },
  },
  'lease-and-daemon-die': {
    async run(r, lab) {
      await lab.killDaemon(r.home)
      killLease(r.home)
      await r.expectNoService(PAST_LEASE_S)
      await r.expectFailover()
      await lab.startDaemon(r.home)
    },
  },
  'home-daemon-fails': { run: (r, _, number) => failDaemon(r, r.home, number) },
  'standby-daemon-fails': { run: (r, _, number) => failDaemon(r, r.standby, number) },
  'link-fails': {
    async run(r, lab) {
      await lab.partition(r.home, r.standby)
      await r.untilDisarmed()
      await r.expectService(PAST_TAKEOVER_S, [r.home, r.third])
    },
  },
  'standby-full': {
    hasWorkers: true,
    async run(r) {
      const { target } = r.cluster.mountsOf(r.standby)[0]!
      // With space on its host, it would receive everything into a new file.
      await fillDisk(r.standby.dataRoot)
      await fillDisk(target)
      await writeLargeFile(r)
      await r.cluster.untilProblem('standby_behind')
      await r.cluster.untilVolume('the standby has kept a snapshot', (v) => v.Standby?.AgeSeconds)
      await r.expectService(0)
      await freeDisk(target)
      await freeDisk(r.standby.dataRoot)
    },
  },
  'others-die-in-turn': {
    async run(r, _, number) {
      const [first, second] = number % 2 ? [r.third, r.standby] : [r.standby, r.third]
      await r.powerOff(first)
      await r.untilDisarmed()
      await r.expectService(PAST_LEASE_S, [r.home, second])
      await r.powerOff(second)
      await clock.sleep(PAST_LEASE_S * 1000)
      await r.expectService(0, [r.home])
    },
  },
  'others-die-together': {
    async run(r, lab, number) {
      await r.powerOff(r.standby, r.third)
      await r.expectNoService(PAST_LEASE_S)
      if (number % 3 === 1) await r.cluster.shoal('volume unfence --force data', r.home)
      else await lab.start(number % 3 === 2 ? r.third : r.standby)
      await r.untilServed(r.home)
    },
  },
  'volume-full': {
    stores: ['postgres'],
    async run(r) {
      const data = join(r.cluster.mountsOf(r.home)[0]!.target, 'live')
      await fillDisk(data)
      await r.cluster.untilProblem('volume_nearly_full')
      await clock.sleep(PAST_LEASE_S * 1000)
      await freeDisk(data)
    },
  },
  'mount-fails': {
    isManual: true,
    async run(r, lab) {
      await r.powerOff(r.home)
      const original = await replaceSuperblock(r.home, Buffer.alloc(SUPERBLOCK.bytes))
      await lab.start(r.home)
      await Promise.all([r.cluster.untilProblem('volume_mount_failed'), r.expectNoService(PAST_LEASE_S)])
      await replaceSuperblock(r.home, original)
    },
  },
  'standby-dies': {
    async run(r) {
      await r.powerOff(r.standby)
      await r.untilDisarmed()
      await r.expectService(PAST_LEASE_S, [r.home, r.third])
    },
  },
  'quorum-lost': {
    hasWorkers: true,
    async run(r) {
      await r.powerOff(r.third)
      await r.expectService(PAST_LEASE_S, [r.home, r.standby])
    },
  },
  'lease-dies': {
    async run(r, _, number) {
      killLease(number % 2 ? r.home : r.standby)
      await r.expectService(PAST_LEASE_S)
    },
  },
  'disk-full': {
    async run(r, _, number) {
      const { dataRoot } = number % 2 ? r.home : r.standby
      await fillDisk(dataRoot)
      await writeLargeFile(r)
      await r.expectService(PAST_LEASE_S)
      await freeDisk(dataRoot)
    },
  },
  'both-die': { run: (r) => r.powerOff(r.home, r.standby) },
  move: { stores: ['postgres'], run: (r) => r.move() },
}

/** In odd rounds the daemon crashes, and in even ones it hangs. */
async function failDaemon(r: Round, host: LabHost, number: number): Promise<void> {
  const { lab } = r.cluster
  r.cluster.faulty = host
  if (number % 2) await lab.killDaemon(host)
  else process.kill(lab.daemonPid(host), 'SIGSTOP')
  await r.expectService(PAST_TAKEOVER_S)
  await r.cluster.untilProblem('standby_behind')
  if (number % 2) await lab.startDaemon(host)
  else process.kill(lab.daemonPid(host), 'SIGCONT')
  await r.cluster.untilHealthy()
  await r.expectService(0)
}

const writeLargeFile = ({ home }: Round): Promise<void> =>
  writeFile(join(home.dataRoot, 'volumes/data/_data/large'), Buffer.alloc(20e6, 1), { flush: true })

function killLease(host: LabHost): void {
  const pids = processesIn(host.cgroup).filter((pid) => commandOf(pid) === 'shoal-lease')
  assert.ok(pids.length > 0, `shoal-lease does not run on ${host.name}`)
  for (const pid of pids) process.kill(pid, 'SIGKILL')
}

function commandOf(pid: number): string {
  try {
    return readFileSync(`/proc/${pid}/comm`, 'utf8').trim()
  } catch {
    return '' // it has exited
  }
}

/** Returns the former one. */
async function replaceSuperblock(host: LabHost, block: Buffer): Promise<Buffer> {
  const image = await open(join(host.dataRoot, 'volumes/data/volume.img'), 'r+')
  try {
    const { buffer } = await image.read(Buffer.alloc(block.length), 0, block.length, SUPERBLOCK.offset)
    await image.write(block, 0, block.length, SUPERBLOCK.offset)
    await image.sync()
    return buffer
  } finally {
    await image.close()
  }
}
