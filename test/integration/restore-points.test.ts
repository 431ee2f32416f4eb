// The commands for restore points, on one host with real btrfs.
import test from 'ava'
import { requireBtrfs } from '../support/btrfs.js'
import { daemonLogs, fails, inTask, succeeds } from './backup-kit.js'
import { lab, swarm, webImage } from './support.js'

test.before(requireBtrfs)

/** The service writes a last row as it stops. */
const stackFile = (image: string, script: string): string => `
x-labels: &labels { shoal.group: data, shoal.size: 256M, shoal.restore-points: 1d }
services:
  app:
    image: ${image}
    volumes: [db:/db, files:/files]
    entrypoint: [sh, -c, "trap 'echo last >>/db/rows; exit' TERM; ${script}; sleep 1d & wait"]
    deploy: { update_config: { monitor: 1s } }
volumes: { db: { labels: *labels }, files: { labels: *labels } }
`

test('a rollback with data has every write of the former release, and its point can be read and copied', async (t) => {
  t.timeout(600_000)
  const cluster = await lab('ipoints', '10.101.7', 1, 0)
  t.teardown(async () => {
    if (!t.passed) t.log(daemonLogs(cluster).slice(-6000))
    await cluster.down()
  })
  const host = cluster.plan.hosts[0]!
  const run = (line: string, input = ''): Promise<string> => succeeds(host, line.split(' '), input)
  await swarm(cluster)
  const image = await webImage(cluster, host)
  await run('stack deploy -c - shop', stackFile(image, 'true'))
  await inTask(host, 'shop_app', 'echo order >/db/rows; echo invoice >/files/1')
  await run('stack deploy -c - shop', stackFile(image, 'rm /db/rows /files/1'))

  const [, point] = /^(\w+) .* before deploy +1$/m.exec(await run('volume points shop_db'))!
  t.is(await run(`volume files -q --point ${point} shop_files`), '1')
  await run(`volume restore --point ${point} --as test_data.group shop_data.group`)
  t.is(await run('volume files -q test_db'), 'rows')

  await fails(host, ['stack', 'rollback', '--with-data', 'shop'], /nothing was changed: confirm, or use --force/)
  t.regex(await run('stack rollback --with-data shop', 'y\n'), /discards .* minute.*rollback --with-data shop 2$/s)
  t.is(await inTask(host, 'shop_app', 'cat /db/rows /files/1'), 'order\nlast\ninvoice')
})
