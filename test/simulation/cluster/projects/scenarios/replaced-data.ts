// `deploy --replace`, and the adoption of the retired copies that it and moves leave (docs/reference/volumes.md).
import { BROKEN } from '../project.js'
import { DATA_ROLLBACK, GROUP, PROTECT, ROLLBACK, scenario } from './scripted-project.js'

const DATA = { './data/README': 'readme', './data/db/seed': 'seed' }
const ALL_DATA = './data:/data/all'
const UPLOADS = './uploads:/data/uploads'
const STATE = './state.db:/data/state.db'
const ADOPT = 'volume adopt --force --retired'
const ROLLED_BACK = /failed and was rolled back/

scenario(
  'a failed `--replace` brings the data back, whatever its size',
  { services: { db: { env: true, mounts: ['./data/db:/data/db'] } }, files: { './data/db/seed': 'seed' } },
  async (_, shop) => {
    await shop.deploy()
    shop.write('db', '/data/db', { megabytes: 11 })
    shop.setVersion(BROKEN)
    await shop.run('deploy --replace ./data/db', { status: 1, output: ROLLED_BACK })
  },
)

scenario(
  'a failed `--replace` brings back the data from just before it, and not that from before an earlier one',
  { services: { web: { env: true }, db: { mounts: [STATE] } }, files: { './state.db': 'state' } },
  async (_, shop) => {
    const line = 'deploy --yes --replace ./state.db'
    const write = () => shop.task('db') && shop.write('db', '/data/state.db')
    await shop.deploy()
    write()
    shop.setVersion(BROKEN)
    const load = shop.sim.clock.every(1000, write)
    const result = await shop.checkout.run(line)
    load.cancel()
    await shop.check(line, result, {
      status: 1,
      output:
        /not all files: \.\/state.db keeps the files of the failed deploy, since a container has written to them. The former files are kept on m1: shoal volume cp --retired /,
    })
    write()
    await shop.run('deploy --replace ./state.db', { status: 1, output: ROLLED_BACK })
  },
)

scenario(
  'a rollback is refused if `--replace` has made its directory a file that is data now',
  { services: { web: { mounts: [STATE] } } },
  async (_, shop) => {
    await shop.deploy()
    const row = shop.write('web', '/data/state.db')
    shop.checkout.write({ 'state.db': 'import' })
    await shop.run('deploy --replace ./state.db', { files: { [row]: null, './state.db': 'import' } })
    shop.write('web', '/data/state.db')
    await shop.refuse(ROLLBACK, /revision 1 mounts \.\/state\.db as a directory, and it is now a file/)
  },
)

scenario(
  'a rollback with data does not name replaced files that have been pruned since',
  { services: { web: { mounts: [ALL_DATA] } }, files: DATA },
  async (t, shop) => {
    await shop.run(PROTECT)
    await shop.deploy()
    const row = shop.write('web', '/data/all')
    shop.checkout.write({ [row]: 'v2' })
    await shop.run(`deploy --replace ${row}`, { files: { [row]: 'v2' } })
    const { revision } = shop
    await shop.run('deploy --replace ./data')
    await shop.run('volume prune --retired --force', { output: /\.former on m1/ })
    t.notRegex(await shop.run(DATA_ROLLBACK, { revision, output: /Restored\n/ }), /\.former/)
  },
)

scenario(
  'an adoption names the volume that stays on the former home, and its remedy works',
  {
    hosts: 'm1 w1',
    services: { web: { mounts: [UPLOADS, 'index:/data/index'] } },
    volumes: { index: { labels: { 'shoal.size': '256M' } } },
  },
  async (_, shop) => {
    await shop.deploy()
    await shop.run(`volume move ${GROUP} w1`)
    await shop.run(`${ADOPT} ${GROUP} m1`, {
      stopped: ['web'],
      output:
        /volume shop_index stays on w1, so tasks that mount both volumes wait.*`shoal volume move shop_index m1`.*volume adopt --retired shop_index m1/,
    })
    await shop.run('volume move --force shop_index m1')
  },
)

scenario(
  'an adoption during a prune gets a copy or is refused, and never leaves the volume without data',
  { services: { web: { mounts: [ALL_DATA] } }, files: DATA },
  async (t, shop) => {
    const replaceRow = async (): Promise<string> => {
      const row = shop.write('web', '/data/all')
      await shop.run('deploy --replace ./data', { files: { [row]: null } })
      return row
    }
    await shop.deploy()
    await replaceRow()
    const row = await replaceRow()
    const line = `${ADOPT} shop_data-c2bbd0a0 m1`
    let prune: Promise<unknown> | undefined
    const onRequest = (): void => {
      prune ??= shop.checkout.run('volume prune --retired --force')
    }
    const result = await shop.checkout.run(line, { onRequest })
    t.like(await prune, { status: 0 })
    await shop.check(line, result, result.status === 0 ? { files: { [row]: 'row-2' } } : { status: 1 })
    await shop.run('service restart shop_web')
  },
)

scenario(
  "the adoption of one retired copy on another node than its group's home is refused",
  { hosts: 'm1 w1', services: { web: { mounts: [UPLOADS, 'db:/data/named'] } } },
  async (_, shop) => {
    await shop.run('node update --availability pause w1')
    await shop.deploy()
    await shop.run('node update --availability active w1')
    const row = shop.write('web', '/data/uploads')
    shop.checkout.write({ 'uploads/import': 'import' })
    await shop.run('deploy --replace ./uploads', { files: { [row]: null, './uploads/import': 'import' } })
    await shop.run(`volume move ${GROUP} w1`)
    await shop.refuse(`${ADOPT} shop_uploads-1e7611c8 m1`, /whose members change together/)
  },
)

scenario(
  'adopting a copy of a group that lacks a member says that tasks wait, and how to undo it',
  { services: { web: { mounts: [ALL_DATA] } }, files: DATA },
  async (_, shop) => {
    await shop.deploy()
    await shop.run(PROTECT)
    await shop.deploy()
    shop.define({ web: { mounts: [ALL_DATA, UPLOADS] } })
    await shop.deploy()
    shop.write('web', '/data/uploads')
    const line = `${ADOPT} ${GROUP} m1`
    await shop.run(line, {
      stopped: ['web'],
      output:
        /that copy lacks shop_uploads-1e7611c8, whose tasks now wait.*To undo the adoption: shoal volume adopt --retired shop_data.group m1/,
    })
    await shop.run(line)
    await shop.run('service restart shop_web', { output: /converged/ })
  },
)

scenario(
  'a deploy sends new files to an adopted volume, and returns it to its group',
  {
    services: { web: { mounts: ['./conf:/etc/app/conf', './data/db:/data/db'] } },
    files: { './conf/main.conf': 'main', './data/db/seed': 'seed' },
  },
  async (_, shop) => {
    await shop.run(PROTECT)
    await shop.deploy()
    const row = shop.write('web', '/data/db')
    shop.checkout.write({ 'data/db/import': 'import' })
    const files = { [row]: null, './data/db/import': 'import' }
    await shop.run('deploy --replace ./data/db', { files })
    await shop.run(`${ADOPT} shop_data-db-7cbaca2e m1`, { files: { [row]: 'row-1', './data/db/import': null } })
    await shop.run('deploy --replace ./data/db', { files, output: /Converted and verified shop_data.group/ })
    shop.write('web', '/data/db')
  },
)

const WITHOUT_DB = { migrate: { kind: 'job', mounts: ['db:/data/named'] }, web: { mounts: [ALL_DATA] } } as const

scenario(
  'a deploy succeeds after a named volume was emptied, and its data was adopted again',
  { services: { ...WITHOUT_DB, db: { mounts: ['db:/data/named'] } }, files: DATA },
  async (t, shop) => {
    const jobs = ['migrate']
    await shop.deploy({ jobs })
    shop.write('db', '/data/named')
    shop.define(WITHOUT_DB)
    await shop.run('deploy --prune')
    await shop.run('deploy --replace db --data empty', { jobs })
    const { revision } = shop
    await shop.run('deploy --replace db --data empty', { jobs })
    await shop.run(ROLLBACK, { revision })
    await shop.run(`${ADOPT} shop_db m1`)
    t.notRegex(await shop.run('deploy'), /failed/)
  },
)
