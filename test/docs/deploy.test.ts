// Runs docs/manual/deploy.md, in its variant without a public domain, and then the other guides' commands on its project.

import { spawn } from 'node:child_process'
import { join, resolve } from 'node:path'
import test from 'ava'
import { until } from '../integration/support.js'
import { requireBtrfs } from '../support/btrfs.js'
import { requireProgram } from '../support/skip.js'
import { presetElectionTimeout, TEST_TIMEOUTS } from '../support/timeouts.js'
import { ApplicationLab } from './application-lab.js'
import { kindOf } from './marks.js'
import { manualPages, readPage } from './pages.js'

const SUBNET = '10.109.1'
/** A webhook receiver that prints its requests. */
const RECEIVER = `require('http').createServer((request, response) => {
  console.log(request.method, request.url)
  request.resume().on('end', () => response.end())
}).listen(8000, () => console.log('listening'))`

let app: ApplicationLab
test.before(async () => {
  requireProgram('haproxy')
  requireBtrfs()
  app = await ApplicationLab.up('mdeploy', SUBNET, ['docs/manual/deploy.md'])
  await app.pushPostgres()
})
test.after.always(() => app?.manual.down())

const curl = (address: string): string => `curl --noproxy '*' --cacert root.pem --resolve shop.internal:443:${address}`
const webImage = (): Promise<string> =>
  app.shell('m1', "shoal service ps --filter desired-state=running --format '{{.Image}}' shop_web")

test.serial(
  'an application gets HTTPS, a restore, an alert, an update, a rollback, two more hosts and a standby',
  async (t) => {
    t.timeout(900_000)
    const { lab } = app.manual
    const receiver = spawn('nsenter', [`--net=/run/netns/${lab.plan.switchNetns}`, process.execPath, '-e', RECEIVER])
    t.teardown(() => void receiver.kill())
    let received = ''
    receiver.stdout.on('data', (chunk) => {
      received += chunk
    })
    app.replacements.push(
      ['--size 10G', '--size 256M'],
      ['--size 20G', '--size 300M'],
      ['curl', `shoal domain ca >root.pem; ${curl(lab.host('m1').address)}`],
      [/(?<=--webhook )https:\/\/[^/]+/g, `http://${SUBNET}.254:8000`],
    )

    for (const host of lab.plan.hosts) await presetElectionTimeout(join(host.dataRoot, 'swarm'), TEST_TIMEOUTS)
    await app.shell('m1', `shoal swarm init --advertise-addr ${lab.host('m1').address}`)
    await app.shell('m1', `shoal swarm update --dispatcher-heartbeat ${TEST_TIMEOUTS.dispatcherHeartbeatPeriod}ns`)
    await app.run('Deploy', 'Add HTTPS and backups', 'Test a restore', 'Use your Compose commands')
    t.regex(await app.shell('m1', 'shoal check shop || true'), /^ok +no unintended open port/m)
    t.regex(await app.shell('m1', 'shoal backup dump shop_db | cat'), /dump of postgres/)

    await until('the receiver listens', 60, async () => received.includes('listening'))
    await app.run('Add an alert')
    await until('the alert arrives', 60, async () => received.includes('POST /shop-alerts'))

    await app.run('Update')
    t.regex(await webImage(), /^nginx:1\.29\S*$/)
    await app.run('Roll back')
    t.regex(await webImage(), /^nginx:1\.28\S*$/)

    await app.run('Add two hosts')
    for (const { name, address } of lab.plan.hosts)
      await until(`${name} serves the domain`, 120, () =>
        app.shell('client', `${curl(address)} -fsS https://shop.internal/`),
      )

    await app.run('Survive the loss of a host')
    t.is(await app.shell('m1', "shoal exec shop_db.1 psql -U postgres -tAc 'SELECT * FROM trial'"), '42')
    t.deepEqual(app.remainingSections, [])
  },
)

test.serial("the other guides leave the project's data and protection intact", async (t) => {
  t.timeout(900_000)
  const shell = (command: string): Promise<string> => app.shell('m1', command)
  await shell(
    'shoal exec shop_web.1 sh -c "echo logo >/uploads/logo.png; busybox chown 1000 /uploads/logo.png"; shoal backup run shop_data.group',
  )
  const [backup] = /^\S+(?= +backup )/m.exec(await shell('shoal volume history ./uploads'))!
  await shell(`shoal exec shop_web.1 rm /uploads/logo.png; shoal exec shop_db.1 psql -U postgres -c 'DROP TABLE trial'`)
  app.replacements.push(['4f2a91c7', backup], ['orders', 'trial'])

  const blocks = manualPages()
    .flatMap((page) => readPage(page).blocks)
    .filter((block) => kindOf(block) === 'project')
  t.true(blocks.length >= 10, `${blocks.length} blocks`)
  // The labels come first, so that the guides' own deploys apply them.
  for (const language of ['yaml', 'sh'])
    for (const block of blocks) if (block.language === language) await app.runOnProject(block)

  t.notRegex(await shell('shoal deploy --dry-run'), /\b(Remove|Update|Create)\b/)
  t.is(await shell("shoal exec shop_db.1 psql -U postgres -tAc 'SELECT * FROM trial'"), '42')
  t.is(await shell('shoal exec shop_web.1 cat /uploads/logo.png'), 'logo')
  t.is(await shell('shoal exec shop_web.1 busybox stat -c %u /uploads/logo.png'), '1000')
  t.regex(await shell("shoal service inspect --format '{{json .Spec.Labels}}' shop_web"), /shoal\.domain\.allow/)
  t.regex(await shell('shoal service runs shop_vacuum'), /next/)
  t.regex(await shell('shoal backup runs shop_data.group'), /next/)
  t.is(await shell(`${curl(app.manual.lab.host('m2').address)} -fsS https://shop.internal/`), 'Welcome')
  await until('the data is protected', 120, async () =>
    /^protected/m.test(await shell("shoal volume ls --cluster --filter name=shop_db --format '{{.Protection}}'")),
  )
})

test.serial('hooks, links, a fixed address, a shared namespace and a final exit work as in Compose', async (t) => {
  t.timeout(600_000)
  const file = resolve('test/compose/translate/project.yaml')
  const deploy = (release: number, flags = ''): Promise<string> =>
    app.shell('m1', `IMAGE=nginx:1.28 RELEASE=${release} shoal deploy -p keys -f ${file} ${flags}`)
  const inClient = (command: string): Promise<string> => app.shell('m1', `shoal exec keys_client.1 sh -c '${command}'`)
  await deploy(1)
  t.notRegex(await deploy(1, '--dry-run'), /Update|Create/)
  await deploy(2)
  for (const host of ['store', 'database', '172.29.85.2:81'])
    t.is(
      await inClient(`echo $(busybox wget -qO- http://${host}/log)`),
      'pre_start post_start pre_stop pre_start post_start',
    )
  t.is(await inClient('echo "$GREETING"'), '{{ .Name }}')
  t.regex(await app.shell('m1', 'shoal stack status keys'), /keys_once +0\/1 +complete.*No problems found/s)
  t.notRegex(await app.shell('m1', 'shoal node what-if m2 || true'), /not serving|unknown|Usage/)
})
