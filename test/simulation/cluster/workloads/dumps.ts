// A database in a group, whose dump succeeds, fails or shrinks. Only the last backup is kept.
import { StartBackupRequest } from '#proto'
import { volumeJobId } from '../../../../src/manager/objects/index.js'
import { conditionOf, createService, expectEffect, serviceSpec, updateService } from '../commands.js'
import type { Action, Workload } from '../contract.js'
import type { Simulation } from '../simulation.js'
import { backups, finishRun } from './backups.js'

const [SERVICE, GROUP] = ['accounts', 'accounts.group']
const GOOD_BYTES = 1000

const optionsWith = (command: string) => ({
  labels: { 'shoal.dump': command },
  volumes: ['accounts-db'],
  volumeLabels: { 'shoal.group': 'accounts', 'shoal.backup': '*/3 * * * *', 'shoal.backup.keep': 'last=1,manual=1' },
})

async function backUp(sim: Simulation) {
  const request = StartBackupRequest.create({ volumes: [GROUP] })
  return finishRun(sim, await sim.call(({ features }) => features.backups.startBackup(request)))
}

/** Another step may change the command meanwhile, so only the checks judge the result. */
const dumpWith = (name: string, command: string): Action => ({
  name,
  async run(context) {
    const { sim } = context
    await updateService(sim, SERVICE, (spec) => ({
      ...spec,
      annotations: serviceSpec(SERVICE, optionsWith(command)).annotations,
    }))
    const { snapshot } = await backUp(sim)
    expectEffect(context, snapshot!.members.length === 1, 'the backup lacks the files')
  },
})

export const dumps: Workload = {
  needs: [backups],
  async setUp(sim) {
    await createService(sim, SERVICE, optionsWith(`dump ${GOOD_BYTES}`))
    await sim.until('the database is stable', () => conditionOf(sim, SERVICE).reason === 'stable')
    await sim.until('no backup runs', () =>
      sim
        .view()
        .get('backupJob', volumeJobId(GROUP))
        ?.runs.every((r) => r.ended),
    )
    await backUp(sim)
  },
  actions: [
    dumpWith('dump', `dump ${GOOD_BYTES}`),
    dumpWith('failing dump', 'false'),
    dumpWith('shrinking dump', 'dump 10'),
  ],
  checks: [
    {
      name: 'dumps',
      start(sim, fail) {
        sim.onCommit(({ events }) => {
          for (const { kind, object } of events) {
            const run = kind === 'backupJob' && object.id === volumeJobId(GROUP) ? object.lastBackup : null
            if (!run) continue
            const isGood = run.snapshot!.dumps.some(({ sizeBytes }) => sizeBytes === GOOD_BYTES)
            if (isGood === run.dumpFailures.length > 0) fail(`run ${run.id} misreports its dump`)
          }
        })
      },
      end(sim, fail) {
        const stored = sim.repositories.get(`/mnt/backups/volumes/${GROUP}`)!.flatMap(({ snapshot }) => snapshot.dumps)
        const good = stored.filter(({ hasShrunk }) => !hasShrunk)
        if (good.length === 0) fail('the last good dump has expired')
        if (good.some(({ sizeBytes }) => sizeBytes !== GOOD_BYTES)) fail('a shrunken dump counts as good')
      },
    },
  ],
  explains: (_, { kind }) => kind === 'dump_failed',
}
