// `shoal volume history`, and --from. test/integration/group-backups.test.ts reads the files of a backup.
import { readFileSync } from 'node:fs'
import test from 'ava'
import { Checkout } from '../operator/checkout.js'
import { simulate } from '../run.js'
import { publishImages } from './containers.js'
import { composeFile } from './project.js'

test('the history of a path has each kind of earlier data by time, and each ID reads and restores', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    publishImages(sim)
    const compose = composeFile({ name: 'shop', services: { app: { mounts: ['./data:/data'] } } })
    const project = new Checkout(sim, 'shop', { 'compose.yaml': compose, 'data/rows': 'seed' })
    const files = () => sim.containers('shop_app')[0]!.files
    const refusal = async (line: string) => {
      const { status, stderr } = await project.run(line)
      t.is(status, 1, line)
      return stderr
    }
    await project.succeed('backup target add main /mnt/backups')
    await project.succeed('protect --size 512M --no-rehearse')
    await project.succeed('deploy')
    t.is(await project.succeed('volume history -q ./data/'), await project.succeed('volume points -q shop_data.group'))

    for (const [rows, line] of [
      ['in the backup', 'backup run shop_data.group'],
      ['replaced', 'deploy --replace ./data'],
    ] as const) {
      await sim.clock.sleep(5000)
      files().write('/data/rows', rows)
      await project.succeed(line)
    }
    const history = (await project.succeed('volume history --format json ./data')).trim().split('\n')
    const entries = history.map((line) => JSON.parse(line))
    const times = entries.map(({ CreatedAt }) => CreatedAt)
    t.deepEqual(times, times.toSorted().reverse())
    const [backup, copy] = ['backup', 'retired copy'].map((kind) => entries.find(({ Kind }) => Kind === kind))
    const point = entries.find(({ Details }) => Details === 'before deploy, data of revision 1')
    t.deepEqual([backup.Location, copy.Location, point.Kind], ['main', 'm1', 'restore point'])

    for (const { ID } of [point, copy]) {
      t.is(await project.succeed(`volume files -q --from ${ID} ./data`), 'rows\n')
      await project.succeed(`volume cp --from ${ID} ./data:rows ${ID}`)
      t.is(readFileSync(`${project.directory}/${ID}`, 'utf8'), 'replaced')
    }
    t.regex(await refusal('volume history ./uploads'), /project shop has no volume for .\/uploads: .* .\/data/)
    t.regex(await refusal('volume history shop_dtaa'), /shop_dtaa/)
    t.regex(
      await refusal('volume restore --force --from 4f2a ./data'),
      /has no backup, restore point or retired copy 4f2a/,
    )
    t.regex(await refusal(`volume restore --from ${backup.ID} --at 1h ./data`), /either --from or --at/)
    for (const { ID } of [point, backup, copy])
      t.regex(await refusal(`volume restore --from ${ID} ./data`), /nothing was (changed|restored)/)
    t.is(files().read('/data/rows'), 'seed')

    for (const [{ ID }, rows] of [
      [point, 'replaced'],
      [backup, 'in the backup'],
      [copy, 'replaced'],
    ]) {
      await project.succeed(`volume restore --force --from ${ID} ./data`)
      t.is(files().read('/data/rows'), rows)
    }
  }))
