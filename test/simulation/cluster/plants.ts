// Bugs that the operations soak has found, and violations of the rules of failovers and groups, to show that the simulation finds them.
// This module is also the loader hook that puts them into the built code.
// Each is active while its name is in `globalThis.plantedBugs`.
import type { LoadHook } from 'node:module'
import { join } from 'node:path'

export interface CodeChange {
  readonly bug: string
  /** The check that usually finds it. */
  readonly check: string
  /** Relative to build/src. */
  readonly file: string
  /** Code, and its replacement. In that, BUG says whether the bug is active, and $& is the code. */
  readonly replace: readonly [string, string]
}

export interface Plant extends CodeChange {
  /** The steps that lead to it. */
  readonly steps: readonly string[]
}

export const PLANTS: Readonly<Record<string, Plant>> = {
  schedule: {
    bug: 'schedules stop after a clock was ahead',
    check: 'schedules',
    steps: ['backup', 'clock jump'],
    file: 'manager/objects/schedule.js',
    replace: ['storedMs <= limitMs ||', 'BUG || $&'],
  },
  demotion: {
    bug: 'a demoted manager does not resolve its alerts',
    check: 'alert-resolved',
    steps: ['swap roles', 'partition'],
    file: 'manager/manager.js',
    replace: ['monitoring.resolveOwnAlerts()', 'BUG || $&'],
  },
  term: {
    bug: 'a new term waits without a deadline for the loops of the last',
    check: 'working-leader',
    steps: ['hung loop', 'deploy'],
    file: 'manager/term.js',
    replace: ['clock.after(STOP_TIMEOUT_MS,', 'clock.after(BUG ? 2 ** 30 : STOP_TIMEOUT_MS,'],
  },
  rotation: {
    bug: 'a node that was off during a CA rotation does not renew its certificate',
    check: 'node-facts',
    steps: ['rotate CA', 'power-off'],
    file: 'node/runner.js',
    replace: [
      'node.desired = desiredOf(info)',
      "$&; this.firstRoots ??= node.desired.roots; if (BUG && node.desired.roots === this.firstRoots) node.desired.roots = ''",
    ],
  },
  restore: {
    bug: 'a restore on another node goes on when the home is cut off',
    check: 'single-writer',
    steps: ['restore', 'isolation'],
    file: 'manager/volumes/move-plan.js',
    replace: ['kind.needsHome &&', '!BUG && $&'],
  },
  addresses: {
    bug: 'a new leader reuses the addresses that were just released',
    check: 'addresses',
    steps: ['deploy', 'daemon crash'],
    file: 'manager/allocator/allocation-state.js',
    replace: ['pool.seek(address, 1)', 'BUG || $&'],
  },
  subnets: {
    bug: 'networks that are created together get the same subnet',
    check: 'subnets',
    steps: ['create two networks', 'election'],
    file: 'manager/allocator/allocator.js',
    replace: ['!overlapsNewerNetwork(result.value, view, tx)', '(BUG || $&)'],
  },
  reboots: {
    bug: "a host's reboots count as a crash loop",
    check: 'alert-cause',
    steps: ['scale', 'power-off'],
    file: 'manager/objects/crash-loop.js',
    replace: ['? task.earlierFailures :', '? task.earlierFailures + Number(BUG) :'],
  },
  secret: {
    bug: 'an update of a secret skips the services that were rolled back',
    check: 'command-effect',
    steps: ['update secret', 'roll back service', 'election'],
    file: 'manager/control/secret-config-versions.js',
    replace: [
      'otherIds.has(r.id)',
      '(BUG ? r.id === others.toSorted((a, b) => a.meta.version.index - b.meta.version.index).at(-1)?.id : $&)',
    ],
  },
  clock: {
    bug: "updates and restarts follow the leader's wall clock",
    check: 'convergence',
    steps: ['deploy', 'clock jump'],
    file: 'manager/store/cluster-clock.js',
    replace: ['this.#originMs === null ?', 'BUG || $&'],
  },
  staleRead: {
    bug: 'a home removes its fence on reading an earlier epoch',
    check: 'armed-again',
    steps: ['update armed writer', 'closed lease port'],
    file: 'worker/failover/rules.js',
    // The first arming is left alone, since the set-up waits for it.
    replace: ['volume.failoverEpoch > fence.epoch', '((BUG && fence.epoch > 1) || $&)'],
  },
  disarm: {
    bug: 'a former home takes a failover for a disarm',
    check: 'fenced',
    steps: ['update armed writer', 'home isolation'],
    file: 'worker/failover/rules.js',
    replace: ['volume.copyId !== fence.copyId', '!BUG && $&'],
  },
  lateGrant: {
    bug: 'a lease counts from the response',
    check: 'fenced',
    steps: ['update armed writer', 'home freeze during renewal'],
    file: '../test/simulation/cluster/model/leases.js',
    replace: ['atMs: requestedMs', 'atMs: BUG ? time.now : requestedMs'],
  },
  fenceRecord: {
    bug: 'a fence is not read from disk',
    check: 'fenced',
    steps: ['update armed writer', 'home reboot during task start'],
    file: 'worker/failover/failover-agent.js',
    replace: ['this.#home.load()', 'BUG || $&'],
  },
  claimRecord: {
    bug: 'a claim is not on disk',
    check: 'fenced',
    steps: ['update armed writer', 'standby reboot after claim'],
    file: 'worker/failover/records.js',
    replace: ['record ?? replaceDamaged(volumeId)', 'BUG ? { ...record, claimedEpoch: 0 } : $&'],
  },
  age: {
    bug: "a standby does not check its snapshot's age",
    check: 'failover-loss',
    steps: ['update armed writer', 'home loss with stale standby'],
    file: 'common/rules/failover-loss.js',
    replace: ['lossMs <= limitMs', 'BUG || $&'],
  },
  armedIsProtected: {
    bug: 'an armed volume counts as protected at any age',
    check: 'protected',
    steps: ['update armed writer', 'home loss with full volume'],
    file: 'common/rules/failover-loss.js',
    replace: ['lossRefusal(lossBoundMs(ageMs), limitMs)', "(BUG ? '' : $&)"],
  },
  earlierGrant: {
    bug: 'a grant of an earlier epoch counts',
    check: 'failover-loss',
    steps: ['update armed writer', 'stalled arming'],
    file: 'worker/failover/rules.js',
    replace: ['status.grantedEpoch === epoch', 'BUG ? status.grantedEpoch !== null : $&'],
  },
  lateClaim: {
    bug: 'a claim is accepted after a disarm',
    check: 'fenced',
    steps: ['update armed writer', 'late claim'],
    file: 'manager/failover/plan.js',
    replace: ['volume.isArmed && grant.expiredEpoch === volume.failoverEpoch', 'BUG || $&'],
  },
  earlyRelease: {
    bug: 'a standby releases a response with a snapshot that it requested before the write',
    check: 'lossless',
    steps: ['burst of writes', 'home power-off'],
    file: 'worker/barriers/rules.js',
    replace: ['snapshotMs > receivedMs', 'snapshotMs > receivedMs - (BUG ? 2000 : 0)'],
  },
  isolatedRelease: {
    bug: 'a gateway releases responses without a renewal when the standby is silent',
    check: 'lossless',
    steps: ['burst of writes', 'home isolation'],
    file: 'worker/barriers/rules.js',
    replace: ['renewedMs > heardMs + SILENCE_MS', '(BUG ? nowMs : renewedMs) > heardMs + SILENCE_MS'],
  },
  silentGateway: {
    bug: 'a failover is called lossless although a gateway was silent',
    check: 'lossless',
    steps: ['burst of writes', 'home loss after gateway cut off until failover'],
    file: 'worker/barriers/ledger.js',
    replace: ['this.gatewayIds.every(isHeard)', '(BUG || $&)'],
  },
  earlyStreamEnd: {
    bug: 'a gateway sends the end of a stream without a barrier',
    check: 'lossless',
    steps: ['streamed and late responses', 'home loss at the end of streams'],
    file: '../test/simulation/cluster/model/barriers.js',
    replace: ['await end;', '$& if (BUG) return true;'],
  },
  lateResponse: {
    bug: 'a gateway that is cut off releases the late response to a request that arrived before the home was fenced',
    check: 'lossless',
    steps: ['streamed and late responses', 'late responses on isolated home'],
    file: 'worker/barriers/gateway-barriers.js',
    replace: [
      'response.end(fencedMs(state))',
      'response.end(BUG && response.beganMs > fencedMs(state) ? NEVER : fencedMs(state))',
    ],
  },
  lateUnattendedResponse: {
    bug: 'a gateway without its daemon releases a late response after the lease has expired',
    check: 'lossless',
    steps: ['streamed and late responses', 'late responses after home loss and gateway daemon crash'],
    file: 'worker/barriers/gateway-barriers.js',
    replace: ['hasLease || !isReliedOn', 'BUG || $&'],
  },
  earlyStaging: {
    bug: "a group's copy is staged before the joining volumes have arrived",
    check: 'data',
    steps: ['join group', 'source daemon crash'],
    file: 'worker/volumes/transfers.js',
    replace: ['joining.every(', '(BUG ? [] : joining).every('],
  },
  emptyMember: {
    bug: 'a member that an adopted copy lacks is created empty',
    check: 'group-mounts',
    steps: ['join group', 'adopt after lost target', 'election'],
    file: 'manager/volumes/adopt.js',
    replace: ['!members.includes(member)', '!BUG && $&'],
  },
  twoInstants: {
    bug: "a snapshot has one member's earlier state",
    check: 'group-instant',
    steps: ['move group', 'group home power-off'],
    file: '../test/simulation/cluster/model/btrfs.js',
    replace: [
      'snapshot.copyFrom(source)',
      "$&; if (BUG && !this.file.parent.entries.get('volume.json')?.data.includes('sealedBy')) for (const [path, file] of snapshot.walk()) if (path.endsWith('_db/writes')) file.truncate(file.data.lastIndexOf(10, -2) + 1)",
    ],
  },
}

/** @throws if the code has changed, so that the plant does not fit */
export function planted(name: string, source: string, plants: Readonly<Record<string, CodeChange>> = PLANTS): string {
  const {
    file,
    replace: [code, faulty],
  } = plants[name]!
  if (!source.includes(code)) throw new Error(`${file} does not have "${code}"`)
  return source.replaceAll(code, faulty.replace('BUG', `globalThis.plantedBugs.includes('${name}')`))
}

/** Returns a loader hook that puts these bugs into the built code. */
export const plantingHook =
  (plants: Readonly<Record<string, CodeChange>>): LoadHook =>
  async (url, context, next) => {
    const loaded = await next(url, context)
    const names = Object.keys(plants).filter((key) => url.endsWith(join('/build/src', plants[key]!.file)))
    if (names.length === 0) return loaded
    return { ...loaded, source: names.reduce((source, name) => planted(name, source, plants), String(loaded.source)) }
  }

export const load: LoadHook = plantingHook(PLANTS)
