import type { FastifyInstance, FastifyRequest } from 'fastify'
import { type BackupSnapshot, BackupTarget, type RepositoryFinding, StartRestoreRequest } from '#proto'
import type { VolumeFileJson } from '../../common/api/cluster-volume.js'
import type { BackupListFields } from '../../common/api/filtered-json.js'
import { conflict, invalid, isMilliseconds, newObjectId, notFound, timeText, unavailable } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { dumpIn, dumpSnapshot } from '../../common/rules/dumps.js'
import {
  type BackupApi,
  checkHasCredentials,
  checkOtherClusters,
  chooseSnapshot,
  imageRepository,
  isCombined,
  isPlacementPending,
  misdatedWarnings,
  parseCredentials,
  parseKey,
  parseTargetUrl,
  prepareRebuild,
  projectsLeftDown,
  stateRepository,
  volumeOfJob,
} from '../../manager/index.js'
import { reportChanged, reportFlags } from '../audit/report.js'
import { followRuns, requireNoFailure } from '../backup-progress.js'
import { followRepairs } from '../backup-repair.js'
import { object, type ShapeOf } from '../body.js'
import type { ApiModules, BackupBackend } from '../contract.js'
import { chosenBackupFlags, jobJson, runJson, snapshotsJson, targetJson } from '../convert/backup.js'
import { releaseChoiceFrom } from '../convert/release-choice.js'
import { progress } from '../progress.js'
import { bool, list, parseTimestamp, type Query, text } from '../query.js'
import { rebuildImages } from '../rebuild-images.js'

/** How long a rebuild waits for the new node to get absolute paths and restores, and how often it checks that, in ms. */
const PLACEMENT_WAIT_MS = 15_000
const PLACEMENT_POLL_MS = 200

interface TargetBody {
  Name?: string
  Location?: string
  /** The name of a secret. */
  Credentials?: string
  Key?: string
  ReadOnly?: boolean
  AllImages?: boolean
  AllowLocal?: boolean
}
const TARGET: ShapeOf<TargetBody> = {
  Name: 'string',
  Location: 'string',
  Credentials: 'string',
  Key: 'string',
  ReadOnly: 'boolean',
  AllImages: 'boolean',
  AllowLocal: 'boolean',
}

interface RebuildBody {
  Location?: string
  Key?: string
  /** Lines of NAME=VALUE. */
  Credentials?: string
  At?: string
  NoVolumes?: boolean
  ReadOnly?: boolean
  ListenAddr?: string
  AdvertiseAddr?: string
  DataPathAddr?: string
}
const REBUILD: ShapeOf<RebuildBody> = {
  ...{
    Location: 'string',
    Key: 'string',
    Credentials: 'string',
    At: 'string',
    NoVolumes: 'boolean',
    ReadOnly: 'boolean',
  },
  ...{ ListenAddr: 'string', AdvertiseAddr: 'string', DataPathAddr: 'string' },
}

type Named = { Params: { name: string } }

/** Backups of volumes, and restoring volumes or the whole swarm from them (docs/api.md). */
export function registerBackups(app: FastifyInstance, m: ApiModules, backend: BackupBackend): void {
  const { clock } = m
  const manager = (): BackupApi => m.cluster.features().backups
  /**
   * Parses the parameter `at` into ms. The value 0 stands for the latest backup, so a time that was given is at least
   * 1.
   */
  const atMs = (at: string): number => {
    if (at === '') return 0
    const ms = parseTimestamp(at, clock.now(), 'at')
    if (isMilliseconds(at))
      throw invalid('badParameter', `parameter at: "${at}": give seconds since 1970, not milliseconds`)
    return Math.max(1, Math.floor(ms))
  }

  app.get('/shoal/backups/targets', async () =>
    (await manager().status()).targets.map((t, i) => targetJson(t, i === 0)),
  )

  app.post('/shoal/backups/targets', async (request, reply) => {
    const b = object<TargetBody>(request.body, TARGET, 'backup target')
    const target = BackupTarget.create({
      ...{ id: b.Name ?? '', url: b.Location ?? '', key: b.Key ?? '' },
      ...{ credentialsSecret: b.Credentials ?? '', isReadOnly: b.ReadOnly ?? false },
      includesAllImages: b.AllImages ?? false,
      allowsLocal: b.AllowLocal ?? false,
    })
    const { key, warnings } = await manager().addTarget(target)
    return reply.code(201).send({ ...(key !== '' && { Key: key }), ...(warnings.length > 0 && { Warnings: warnings }) })
  })

  app.post<Named>('/shoal/backups/targets/:name/update', async (request, reply) => {
    const { AllImages } = object<Pick<TargetBody, 'AllImages'>>(request.body, { AllImages: 'boolean' }, 'backup target')
    if (AllImages === undefined) throw invalid('noChange', 'an update of a backup target needs the field AllImages')
    await manager().updateTarget({ name: request.params.name, includesAllImages: AllImages })
    return reply.code(204).send()
  })

  app.delete<Named>('/shoal/backups/targets/:name', async (request, reply) => {
    await manager().removeTarget({ name: request.params.name })
    return reply.code(204).send()
  })

  app.get('/shoal/backups', async (request): Promise<BackupListFields> => {
    const q = request.query as Query
    const { listings } = await manager().list({ volume: text(q, 'volume'), target: text(q, 'target') })
    const { jobs } = await manager().status()
    return {
      Backups: listings.flatMap((listing) => snapshotsJson(listing, jobs)),
      Errors: listings.flatMap((l) => l.error || []),
    }
  })

  app.get('/shoal/backups/runs', async (request) => {
    const volume = text(request.query as Query, 'volume')
    const { jobs, groups } = await manager().status()
    // The job of a group's member is hidden if it only records the backups of its group.
    const shown = jobs.filter(
      (job) => job.groupBackups.length === 0 || job.runs.length > 0 || job.schedule || job.error || job.verification,
    )
    if (volume === '') return shown.map(jobJson)
    return [groups[volume], volume].flatMap((name) => shown.filter((job) => volumeOfJob(job.id) === name)).map(jobJson)
  })

  const locate = (q: Query): ReturnType<BackupApi['locate']> =>
    manager().locate({
      volume: text(q, 'volume'),
      target: text(q, 'target'),
      node: '',
      atMs: atMs(text(q, 'at')),
      snapshot: text(q, 'snapshot'),
    })

  app.get('/shoal/backups/files', async (request, reply): Promise<VolumeFileJson[]> => {
    const q = request.query as Query
    const closed = new AbortController()
    reply.raw.once('close', () => closed.abort())
    const { repository, snapshot } = await locate(q)
    const source = { volume: text(q, 'volume'), snapshot, path: text(q, 'path') }
    const { reportFinding } = manager()
    return backend.listFiles(repository, source, closed.signal, (found) => void reportFinding(found))
  })

  app.get('/shoal/backups/archive', async (request, reply) => {
    const q = request.query as Query
    const volume = text(q, 'volume')
    const closed = new AbortController()
    reply.raw.once('close', () => closed.abort())
    const { repository, snapshot } = await locate(q)
    const service = text(q, 'dump')
    const dump = dumpIn(snapshot, service)
    if (service !== '' && !dump)
      throw notFound('noDump', `the backup has no dump of ${printable(service, 80)}: see "shoal backup ls ${volume}"`)
    const source = {
      volume,
      snapshot: dump ? dumpSnapshot(snapshot, dump) : snapshot,
      path: text(q, 'path'),
      name: text(q, 'name'),
    }
    const { reportFinding } = manager()
    const archive = await backend.readArchive(repository, source, closed.signal, (found) => void reportFinding(found))
    return reply.type('application/x-tar').send(archive)
  })

  app.post('/shoal/backups/run', async (request, reply) => {
    const q = request.query as Query
    const backups = manager()
    const { runs } = await backups.startBackup({
      ...{ volumes: list(q, 'volume'), target: text(q, 'target'), node: text(q, 'node') },
      removeLocks: bool(q, 'removeLocks'),
      resume: bool(q, 'resume'),
      isForRepair: false,
      isWholeStack: bool(q, 'wholeStack'),
      force: bool(q, 'force'),
      includesAllImages: bool(q, 'allImages'),
    })
    reportRuns(request, runs)
    if (bool(q, 'detach')) {
      requireNoFailure(runs)
      return reply.code(202).send()
    }
    return progress(request, reply, (onProgress, signal) => {
      if (runs.every(({ jobId }) => volumeOfJob(jobId) === null))
        onProgress({ status: 'No volume has backup labels or a home: name the volumes to back up' })
      return followRuns({ backups, clock, onProgress, signal, hidesState: request.scope !== null }, runs)
    })
  })

  app.post('/shoal/backups/verify', async (request, reply) => {
    const q = request.query as Query
    const backups = manager()
    const { runs } = await backups.startVerification({
      volumes: list(q, 'volume'),
      target: text(q, 'target'),
      node: text(q, 'node'),
      atMs: atMs(text(q, 'at')),
      snapshot: text(q, 'snapshot'),
    })
    reportRuns(request, runs)
    if (bool(q, 'detach')) return reply.code(202).send()
    return progress(request, reply, (onProgress, signal) => followRuns({ backups, clock, onProgress, signal }, runs))
  })

  app.post('/shoal/backups/repair', async (request, reply) => {
    const q = request.query as Query
    const backups = manager()
    const removesDamaged = bool(q, 'removeDamaged')
    const { runs } = await backups.startRepair({
      volumes: list(q, 'volume'),
      includesState: bool(q, 'state'),
      target: text(q, 'target'),
      repair: { readsData: true, removesDamaged: false, removedIds: [] },
    })
    reportRuns(request, runs)
    return progress(request, reply, (onProgress, signal) =>
      followRepairs({ backups, clock, onProgress, signal }, runs, { removesDamaged, backsUp: !bool(q, 'noBackup') }),
    )
  })

  app.post('/shoal/backups/remove', async (request, reply) => {
    const q = request.query as Query
    const backups = manager()
    const dryRun = bool(q, 'dryRun')
    const { runs } = await backups.startRemoval({
      volume: text(q, 'volume'),
      target: text(q, 'target'),
      snapshots: list(q, 'snapshot'),
      isAll: bool(q, 'all'),
      force: bool(q, 'force'),
      dryRun,
    })
    const { jobId, run } = runs[0]!
    if (dryRun) return { Volume: volumeOfJob(jobId) ?? '', Target: run!.target, IDs: run!.repair!.removedIds }
    reportRuns(request, runs)
    return progress(request, reply, (onProgress, signal) => followRuns({ backups, clock, onProgress, signal }, runs))
  })

  app.post('/shoal/backups/cancel', async (request, reply) => {
    await manager().cancelRun({ name: text(request.query as Query, 'volume') })
    return reply.code(204).send()
  })

  for (const verb of ['pin', 'unpin'])
    app.post(`/shoal/backups/${verb}`, async (request, reply) => {
      const q = request.query as Query
      const [volume, target, snapshot] = [text(q, 'volume'), text(q, 'target'), text(q, 'snapshot')]
      await manager().pin({ volume, target, snapshot, isPinned: verb === 'pin' })
      return reply.code(204).send()
    })

  app.post('/shoal/backups/restore', async (request, reply) => {
    const q = request.query as Query
    const backups = manager()
    const wanted = StartRestoreRequest.create({
      ...{ volume: text(q, 'volume'), target: text(q, 'target'), node: text(q, 'node'), newName: text(q, 'as') },
      ...{
        atMs: atMs(text(q, 'at')),
        snapshot: text(q, 'snapshot'),
        force: bool(q, 'force'),
        dryRun: bool(q, 'dryRun'),
        mayReplace: bool(q, 'replace'),
        mayCreateGroup: bool(q, 'create'),
        choice: releaseChoiceFrom(request),
      },
    })
    const { runs, downHostname, warnings, deployedStack } = await backups.startRestore(wanted)
    if (wanted.dryRun) {
      const run = runs[0]!.run!
      const Combined = isCombined(run, wanted.volume) || undefined
      return {
        ...runJson(run),
        DownNode: downHostname,
        Warnings: warnings,
        Combined,
        DeployedStack: deployedStack || undefined,
      }
    }
    reportFlags(
      request,
      runs.flatMap(({ run }) => (run ? chosenBackupFlags(wanted, run) : [])),
    )
    // Reading the target takes time, in which `backup cancel` finds nothing. Data is not replaced for a client that gave up then.
    if (request.raw.socket.destroyed) {
      await backups.cancelRun({ name: wanted.newName || wanted.volume })
      throw conflict('cancelled', 'the restore was cancelled, since its client had disconnected before it began')
    }
    if (bool(q, 'detach')) return reply.code(202).send()
    return progress(request, reply, (onProgress, signal) => {
      for (const warning of warnings) onProgress({ status: `WARNING: ${warning}` })
      return followRuns({ backups, clock, onProgress, signal }, runs)
    })
  })

  app.post('/shoal/backups/rebuild', async (request, reply) => {
    const b = object<RebuildBody>(request.body, REBUILD, 'rebuild')
    if (m.cluster.state().localNodeState !== 'inactive')
      throw unavailable(
        'inSwarm',
        'this node is part of a swarm: rebuild on a new host, or run "shoal swarm leave" first',
      )
    const url = parseTargetUrl(b.Location ?? '')
    if (!b.Key) throw invalid('noKey', "a rebuild needs the target's key")
    checkHasCredentials(url, Boolean(b.Credentials), '--credentials-file FILE')
    const credentials = b.Credentials ? parseCredentials(Buffer.from(b.Credentials), 'the credentials file') : {}
    const access = { url, key: parseKey(b.Key), credentials }
    const at = atMs(b.At ?? '')

    return progress(request, reply, async (onProgress, signal) => {
      const choose = (all: readonly BackupSnapshot[] | null): BackupSnapshot => {
        if (all === null) throw notFound('noRepository', `there are no backups at ${url}: check the location`)
        return chooseSnapshot(all, { atMs: at }, `a swarm at ${url}`)
      }
      const findings: RepositoryFinding[] = []
      const { all, snapshot, state } = await backend.readState(
        { ...stateRepository(access, ''), requiredFile: '' },
        choose,
        signal,
        (finding) => findings.push(finding),
      )
      for (const { damage } of findings)
        onProgress({ status: `WARNING: a later state of the swarm may be lost: ${damage?.cause}` })
      const plan = await prepareRebuild(state, {
        ...{ access, atMs: at, restoresVolumes: !b.NoVolumes, isReadOnly: b.ReadOnly ?? false },
        ...{ nowMs: clock.now(), newId: newObjectId },
        imageKeys: snapshot.images,
      })
      const others = checkOtherClusters(all, snapshot, { atMs: at, hasServices: plan.hasServices })
      for (const text of [...others, ...misdatedWarnings(snapshot, clock.now())])
        onProgress({ status: `WARNING: ${text}` })
      const images = await rebuildImages(backend, imageRepository(access), plan.images, { onProgress, signal })
      const nodeId = await m.cluster.restore({
        ...{ listenAddress: b.ListenAddr || '0.0.0.0:2377', advertiseAddress: b.AdvertiseAddr ?? '' },
        ...{ dataPathAddress: b.DataPathAddr ?? '', force: false, unlockKey: '', file: plan.file },
      })
      onProgress({
        status: `Swarm of ${timeText(snapshot.timeMs)} restored: current node (${nodeId}) is now its only manager.`,
      })
      for (const finding of [...findings, ...images.findings]) await manager().reportFinding(finding)
      for (const id of plan.withoutBackup)
        onProgress({ id, status: `Has no backup: its tasks wait until "shoal volume abandon ${id}"` })
      for (const id of plan.unused)
        onProgress({ id, status: `Not restored, since no service uses it: see "shoal volume restore"` })
      // The warnings come before the wait, since a restore command needs its service's image.
      for (const text of [...plan.warnings, ...images.warnings, ...images.errors])
        onProgress({ status: `WARNING: ${text}` })
      const errors = [...images.errors]
      const down: string[] = []
      try {
        const readView = async () => (await m.cluster.monitoring()?.status.read())?.store?.view
        for (const deadlineMs = clock.monotonic() + PLACEMENT_WAIT_MS; clock.monotonic() < deadlineMs;) {
          const view = await readView()
          if (view && !isPlacementPending(view)) break
          await clock.sleep(PLACEMENT_POLL_MS, signal)
        }
        await followRuns({ backups: manager(), clock, onProgress, signal }, plan.restores, (run) => run.nodeId === '')
        const view = await readView()
        down.push(...(view ? projectsLeftDown(view, plan.withoutBackup) : []))
        if (plan.hasServices && down.length === 0)
          onProgress({ status: 'The services are starting: "shoal status" shows when they run.' })
      } finally {
        if (plan.domains.length > 0 && !b.ReadOnly && !b.NoVolumes)
          onProgress({
            status: `Point these domains at this host, or at another node with the gateway: ${plan.domains.join(', ')}`,
          })
        // A rebuild cannot be repeated, so this outlasts a failed restore and the client's connection.
        const follower = { onProgress, signal: new AbortController().signal }
        const older = await rebuildImages(backend, imageRepository(access), plan.olderImages, follower)
        for (const finding of older.findings) await manager().reportFinding(finding)
        for (const text of older.errors) onProgress({ status: `WARNING: ${text}` })
        errors.push(...older.errors)
      }
      if (errors.length > 0) throw unavailable('imagesNotRestored', [...errors, ...down].join('\n'))
      if (down.length > 0) throw unavailable('projectsDown', `the swarm is rebuilt, but ${down.join('\n')}`)
    })
  })
}

/** Names the volumes of the runs in the request's audit entry. */
function reportRuns(request: FastifyRequest, runs: readonly { readonly jobId: string }[]): void {
  const volumes = runs.flatMap(({ jobId }) => volumeOfJob(jobId) ?? [])
  reportChanged(request, 'volume', volumes)
}
