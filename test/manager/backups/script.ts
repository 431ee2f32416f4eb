// Backups on the simulated cluster: the manager m1, and the worker w1 with the volume db. It begins at 10:30.
import test, { type ExecutionContext } from 'ava'
import {
  type BackupOperation,
  type BackupRun,
  BackupSnapshot,
  BackupTarget,
  Placement,
  type Service,
  StartBackupRequest,
  type StartedRuns,
  StartRestoreRequest,
  StoreSnapshot,
  VolumeRequest,
} from '#proto'
import { withoutStaleRun } from '../../../src/manager/backups/jobs.js'
import { backupProblems } from '../../../src/manager/backups/problems.js'
import {
  createService,
  removeService,
  requireService,
  serviceSpec,
  updateService,
} from '../../simulation/cluster/commands.js'
import {
  BackupOperations,
  type OperationKind,
  type ReceivedOperation,
} from '../../simulation/cluster/model/backup-node.js'
import { MINUTE_MS, runScript, ScriptedCluster } from '../../simulation/cluster/scripted-cluster.js'

export const MINUTE = MINUTE_MS
/** The backup of db that the target has at first. */
export const SNAPSHOT = BackupSnapshot.create({ id: 'abcd', timeMs: 1000, mode: 'pause', nodeId: 'w1' })
export const HOURLY = { 'shoal.backup': '0 * * * *', 'shoal.backup.keep': 'daily=7' }

export const withBackups = <T>(script: (c: BackupScript) => Promise<T>): Promise<T> =>
  runScript({ hosts: ['m1', 'w1'] }, async (sim) => {
    const c = new BackupScript(sim)
    c.operations.transferMaxMs = 200
    c.setBackups([SNAPSHOT])
    await c.addVolume('w1', 'db')
    await c.skip(30 * MINUTE)
    return script(c)
  })

export function testBackups(title: string, script: (t: ExecutionContext, c: BackupScript) => Promise<void>): void {
  test.serial(title, (t) => withBackups((c) => script(t, c)))
}

export class BackupScript extends ScriptedCluster {
  readonly operations = this.sim.state(BackupOperations)
  readonly received = this.operations.received
  readonly answers = this.operations.answers

  get backups(): ScriptedCluster['features']['backups'] {
    return this.features.backups
  }

  get service(): Service {
    return requireService(this.sim, 'db')
  }

  /** Replaces what a repository has. */
  setBackups(snapshots: readonly BackupSnapshot[], volume = 'db', url = '/mnt/b'): void {
    this.sim.repositories.set(
      `${url}/volumes/${volume}`,
      snapshots.map((snapshot) => ({ snapshot, volume, createdMs: 0 })),
    )
  }

  /** As `shoal volume create` on that host, which joins if it is new. With labels, it replaces a volume of that name. */
  async addVolume(host: string, name: string, labels: Record<string, string> | null = null): Promise<void> {
    const { daemon } = this.sim.host(host) ?? (await this.sim.join(host))
    await daemon!.started
    if (labels) await daemon!.storage.volumes.remove(name, { force: true })
    await daemon!.storage.volumes.create({ name, ...(labels && { labels }) })
    await this.settle()
  }

  async removeVolume(host: string, name: string): Promise<void> {
    const { daemon, disk } = this.host(host)
    await this.features.volumes.remove(VolumeRequest.create({ name }))
    const members = Object.keys(disk.active.get(name)?.members ?? {})
    for (const volume of [...members, name]) await daemon!.storage.volumes.remove(volume, { force: true })
    await this.settle()
  }

  /** Creates or updates the service db. */
  async deploy(volumeLabels: Record<string, string>, constraints: string[] = [], volumes = ['db']): Promise<void> {
    const options = { volumes, volumeLabels, task: { placement: Placement.create({ constraints }) } }
    if (this.sim.service('db')) await updateService(this.sim, 'db', () => serviceSpec('db', options))
    else await createService(this.sim, 'db', options)
    await this.settle()
  }

  async removeService(name = 'db'): Promise<void> {
    await removeService(this.sim, name)
    await this.settle()
  }

  async addTarget(): Promise<string> {
    const { key } = await this.backups.addTarget(BackupTarget.create({ id: 'main', url: '/mnt/b' }))
    await this.settle()
    return key
  }

  /** Lets the time pass in steps. They are short while an operation hangs, whose tunnel would time out otherwise. */
  async wait(ms: number): Promise<void> {
    const { time } = this.sim
    for (const endMs = time.now + ms; time.now < endMs;)
      await this.skip(Math.min(endMs - time.now, this.operations.hanging > 0 ? 25_000 : 5 * MINUTE))
  }

  async backUp(request: Partial<StartBackupRequest> = { volumes: ['db'] }): Promise<StartedRuns> {
    const started = await this.backups.startBackup(StartBackupRequest.create(request))
    await this.settle()
    return started
  }

  async restore(request: Partial<StartRestoreRequest> = {}): Promise<StartedRuns> {
    const started = await this.backups.startRestore(StartRestoreRequest.create({ volume: 'db', ...request }))
    await this.settle()
    return started
  }

  savedState(): StoreSnapshot {
    return StoreSnapshot.decode(Buffer.concat([...this.store.snapshot()]))
  }

  /** Stores what a rebuild has planned for another cluster's service db. */
  async importState(state: StoreSnapshot): Promise<void> {
    await this.store.update((tx) => {
      for (const kind of ['service', 'volume', 'backupTarget'] as const) tx.create(kind, state[`${kind}s`][0]!)
      for (const job of state.backupJobs) tx.create('backupJob', withoutStaleRun(job))
    })
    await this.wait(MINUTE)
  }

  runs = (id = 'volume/db'): readonly BackupRun[] => this.sim.view().get('backupJob', id)?.runs ?? []
  problems = (): string[] => backupProblems(this.sim.view(), this.now()).map((p) => `${p.kind}: ${p.cause}`)
  last = (kind: OperationKind): ReceivedOperation => this.received.findLast(({ operation }) => operation[kind])!
  volumeBackups = (): BackupOperation[] =>
    this.received.flatMap(({ operation }) => (operation.backupVolume ? [operation] : []))
}
