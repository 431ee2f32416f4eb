// Runs docs/manual/backups.md, then causes each loss of docs/manual/recover.md and runs its commands.
import test from 'ava'
import { nodes, until } from '../integration/support.js'
import { ApplicationLab } from './application-lab.js'

let app: ApplicationLab
test.before(async () => {
  app = await ApplicationLab.up('mrecover', '10.109.2', ['docs/manual/backups.md', 'docs/manual/recover.md'])
  await app.pushPostgres()
})
test.after.always(() => app?.manual.down())

const sql = (host: string, statement: string): Promise<string> =>
  app.shell(host, `shoal exec shop_db.1 psql -U postgres -tAc '${statement}'`)
const storedValue = (host: string): Promise<string> =>
  until('the database answers', 120, () => sql(host, 'SELECT * FROM orders'))
const nodeList = (host: string): Promise<string> =>
  app.shell(host, "shoal node ls --format '{{.Hostname}} {{.ManagerStatus}}'")

test('backups bring back a volume, a host, the quorum and the whole cluster', async (t) => {
  t.timeout(900_000)
  const { lab } = app.manual
  const kill = (name: string): Promise<void> => lab.kill(lab.host(name))
  const { address } = lab.host('m1')
  await app.shell('m1', `shoal swarm init --advertise-addr ${address}`)
  app.replacements.push(['11qzbn7u1kczvhc457q8faljt', await app.shell('m1', 'shoal node ls --quiet')])
  await app.run('Add a target', 'Schedule backups')
  await sql('m1', 'CREATE TABLE orders AS SELECT 7')
  await app.run('Run and check backups', 'Verify backups')
  app.replacements.push(['4f2a91c7', await app.shell('m1', 'shoal backup ls --quiet shop_data.group 2>/dev/null')])
  await app.run('Repair damaged backups', 'Retention', 'With stack files', 'Images', "Save the swarm's state to a file")

  await sql('m1', 'DROP TABLE orders')
  await app.run('Data in a volume')
  t.is(await storedValue('m1'), '7')

  const token = await app.shell('m1', 'shoal swarm join-token --quiet manager')
  for (const host of ['m2', 'm3']) await app.shell(host, `shoal swarm join --token ${token} ${address}`)
  for (const host of ['m2', 'm3'])
    await until(`${host} knows three managers`, 120, async () => {
      const all = await nodes(lab.host(host))
      return all.filter((n) => n.ManagerStatus?.Reachability === 'reachable').length === 3
    })
  await kill('m1')
  await until('only m1 is down', 120, async () =>
    (await nodes(lab.host('m2'))).every((n) => n.Status.State === (n.Description.Hostname === 'm1' ? 'down' : 'ready')),
  )
  await app.run('A host')
  t.is(await storedValue('m2'), '7')

  await kill('m3')
  await until('the quorum is lost', 120, () => app.shell('m2', "shoal info --format '{{.Swarm.Error}}' 2>/dev/null"))
  await app.run('The quorum')
  t.is(await nodeList('m2'), 'm2 Leader')

  await kill('m2')
  await app.reinstall('m1')
  await app.run('Without a laptop')
  t.is(await storedValue('m1'), '7')

  await kill('m1')
  await app.reinstall('m1')
  await app.run('All managers')
  t.is(await app.shell('m1', "shoal service ls --format '{{.Name}}'"), 'shop_db')
  t.deepEqual(app.remainingSections, [])
})
