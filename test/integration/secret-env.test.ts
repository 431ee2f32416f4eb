import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import test from 'ava'
import { SHOAL } from '../../src/lab/index.js'
import { run } from '../support/run.js'
import { skip } from '../support/skip.js'
import { docker, lab, labDir, ok, type Result, running, swarm, tasks, until, webImage } from './support.js'

const VALUE = 'hunter2-is-on-no-disk'
const RUNC = '/usr/sbin/runc'

for (const [runtime, flags] of Object.entries({
  'the built-in runtime': [],
  runc: ['--add-runtime', `other=${RUNC}`, '--default-runtime', 'other'],
}))
  test.serial(`with ${runtime}, all processes of a task have its secret variable, and no disk has`, async (t) => {
    t.timeout(300_000)
    if (flags.length > 0 && !existsSync(RUNC)) return skip(t, 'runc is not installed')
    const l = await lab('secenv', '10.86.0', 1, 0, ['--live-restore', '--debug', ...flags])
    try {
      const m1 = l.host('m1')
      const env = { ...process.env, SHOAL_HOST: `unix://${m1.socket}` }
      const attempt = (args: string[], input = ''): Promise<Result> => run(SHOAL, args, { env, input, timeout: 90_000 })
      const shoal = async (args: string[], input = ''): Promise<void> => {
        const { status, stderr } = await attempt(args, input)
        t.is(status, 0, stderr)
      }
      const containerWith = (value: string, service = 'app'): Promise<string> =>
        until(`a task has ${value}`, 60, async () => {
          const { ContainerID, PID } = (await running(m1, service, 1, 60))[0]!.Status.ContainerStatus!
          return readFileSync(`/proc/${PID}/environ`, 'utf8').split('\0').includes(`PW=${value}`) && ContainerID
        })
      await swarm(l)
      const image = await webImage(l, m1)
      await shoal(['secret', 'create', 'pw', '-'], `${VALUE}\n`)
      await shoal([
        ...'service create -d --name app --secret-env PW=pw --stop-grace-period 0s --health-interval 1s'.split(' '),
        ...['--log-driver', 'json-file', '--log-opt', 'env=PW', '--health-cmd', 'test -n "$PW"'],
        ...[image, 'sh', '-c', 'echo up; exec sleep 1000'],
      ])
      const id = await containerWith(VALUE)
      await ok(m1, 'commit', id, 'committed')
      t.notRegex(await ok(m1, 'inspect', '-f', '{{json .Config}}', 'committed'), /PW=/)
      t.notRegex(await ok(m1, 'inspect', id, 'app', 'committed'), /hunter2/)
      t.notRegex(await ok(m1, 'events', '--since', '1', '--until', '0s'), /hunter2/)
      await l.killDaemon(m1)
      await l.startDaemon(m1)
      t.is(await ok(m1, 'exec', id, 'sh', '-c', 'echo "$PW"'), VALUE)
      t.is(await containerWith(VALUE), id)

      const roots = [labDir('secenv'), m1.dataRoot, m1.execRoot]
      const found = (await run('grep', ['-rlsF', VALUE, ...roots])).stdout.split('\n').filter(Boolean)
      t.true(
        found.some((path) => path.endsWith('config.json')),
        'the search reaches the run directory',
      )
      // The file of a health check's exec may be gone by now.
      for (const path of found.map(dirname)) {
        t.false(
          roots.some((root) => statSync(root).dev === statSync(path).dev),
          path,
        )
        t.is((await run('stat', ['-fc', '%T', path])).stdout.trim(), 'tmpfs', path)
      }

      const largest = '\x01'.repeat(128 * 1024 - 4)
      await shoal(['secret', 'update', '-d', 'pw', '-'], largest)
      t.is(await ok(m1, 'exec', await containerWith(largest), 'sh', '-c', 'echo -n "$PW" | wc -c'), `${largest.length}`)
      await shoal(['secret', 'rollback', '-d', 'pw'])
      await containerWith(VALUE)
      await ok(m1, 'service', 'rm', 'app')
      await until(
        'the run directories are gone',
        60,
        async () => readdirSync(join(m1.execRoot, 'containers')).length === 0,
      )
      if (flags.length > 0) return

      t.regex((await docker(m1, ['create', '-l', 'shoal.secret-env=PW=pw', image])).stderr, /only for services/)
      const [file, token] = [join(labDir('secenv'), 'stack.yaml'), join(labDir('secenv'), 'token')]
      const service = {
        image,
        command: 'sleep 1000',
        init: true,
        secrets: ['token'],
        labels: ['shoal.secret-env=PW=token'],
      }
      writeFileSync(file, JSON.stringify({ services: { a: service }, secrets: { token: { file: token } } }))
      writeFileSync(token, 'first\r\n')
      await ok(m1, 'stack', 'deploy', '-d', '-c', file, 's')
      await containerWith('first', 's_a')
      const secrets = await ok(m1, 'secret', 'ls', '-q')
      writeFileSync(token, 'a\0b')
      t.regex((await attempt(['stack', 'deploy', '-c', file, 's'])).stderr, /service s_a: secret s_token .* NUL byte/)
      t.is(await ok(m1, 'secret', 'ls', '-q'), secrets)
      writeFileSync(token, 'second')
      await shoal(['stack', 'deploy', '-c', file, 's'])
      await containerWith('second', 's_a')

      await shoal(['secret', 'create', 'binary', '-'], 'a\0b')
      await shoal(['secret', 'create', '--template-driver', 'golang', 'url', '-'], '{{ secret "binary" }}')
      await shoal([...'service create -d --name late --secret binary --secret-env URL=url'.split(' '), image])
      await until('the node rejects the task', 60, async () =>
        (await tasks(m1, 'late')).some(
          ({ Status }) => Status.State === 'rejected' && /URL, since it has a NUL/.test(Status.Err ?? ''),
        ),
      )
    } finally {
      await l.down()
    }
  })
