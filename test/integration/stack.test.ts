// `shoal stack` and `shoal compose watch` on hosts that run what they ask for; the daemon dies in the middle, and a host goes.
import { mkdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { skip } from '../support/skip.js'
import { DEFAULT_TIMEOUTS } from '../support/timeouts.js'
import { killAt, left, prepare } from './compose-kills.js'
import { ComposeFolder } from './compose-kit.js'
import { loseHost } from './stack-hosts.js'
import { call, docker, type LabHost, lab, ok, swarm, until, webImage } from './support.js'
import { added } from './traces.js'

const stack = (image: string, page: string): string => `version: "3.9"
services:
  web:
    image: ${image}
    environment: {PAGE: ${page}}
    command: [sh, -c, 'mkdir -p /www && cat /run/secrets/token > /www/index.html && exec httpd -f -p 80 -h /www']
    ports: ["18098:80"]
    secrets: [token]
    stop_grace_period: 1s
    deploy: {update_config: {monitor: 200ms}}
secrets: {token: {file: ./token}}
`
const ordered = (image: string, job: string): string => `services:
  migrate: {image: ${image}, command: [sh, -c, '${job}'], depends_on: {db: {condition: service_healthy}}}
  db:
    image: ${image}
    stop_grace_period: 1s
    healthcheck: {test: [CMD, "true"], interval: 200ms}
    deploy: {update_config: {monitor: 200ms}}
  app:
    image: ${image}
    stop_grace_period: 1s
    depends_on: {migrate: {condition: service_completed_successfully}}
    deploy: {update_config: {monitor: 200ms}}
`
const watched = (image: string): string => `services:
  web:
    image: watched
    build: {context: ., dockerfile_inline: "FROM ${image}\\nCOPY version /version"}
    init: true
    command: sleep 1000
    develop: {watch: [{path: ./src, action: sync, target: /app, initial_sync: true}, {path: ./version, action: rebuild}]}
`

test.serial(
  'a stack is deployed, changed, refused and gone, also when the daemon dies in between or a host is lost; files follow into containers',
  async (t) => {
    t.timeout(300_000)
    if (process.getuid?.() !== 0) return skip(t, 'a lab needs root')
    const l = await lab('istk', '10.92.71', 1, 1)
    const [m1, w1] = l.plan.hosts as [LabHost, LabHost]
    const folder = new ComposeFolder(m1, { DOCKER_CONFIG: '/nonexistent', TOKEN: 'hush' })
    const write = (name: string, text: string): void => folder.write(name, text)
    const shoal = (...args: string[]): Promise<string> => folder.shoal(...args)
    try {
      const image = await webImage(l, m1)
      const tasks = (): Promise<string> => ok(m1, 'service', 'ps', '-q', '--no-trunc', 's_web')
      const page = (): Promise<string> =>
        until('the page is served', 60, () =>
          l.inNetns(m1.netns, ['curl', '-fsS', '-m', '5', `http://${m1.address}:18098/`]),
        )

      await swarm(l, DEFAULT_TIMEOUTS)
      write('stack.yaml', stack(image, 'first'))
      write('token', 'one')
      await shoal('stack', 'deploy', '-c', 'stack.yaml', 's')
      t.is(await page(), 'one')
      const before = await tasks()
      const stock = await docker(m1, ['stack', 'deploy', '-c', join(folder.path, 'stack.yaml'), 's'])
      t.is(stock.status, 0, stock.stderr)
      t.regex(await shoal('stack', 'deploy', '-c', 'stack.yaml', '--dry-run', 's'), /Service s_web {2}Keep$/)
      t.is(await tasks(), before, 'neither command touches what the other made')
      write('token', 'two')
      await shoal('stack', 'deploy', '-c', 'stack.yaml', 's')
      t.is(await page(), 'two')

      write('ordered.yaml', ordered(image, 'exit 3'))
      const failed = await folder.start('stack', 'deploy', '-c', 'ordered.yaml', '--rollback-on-failure', 'o').end
      t.is(failed.status, 1)
      t.regex(failed.stderr, /service o_migrate: task: non-zero exit \(3\)/)
      t.is(await shoal('stack', 'ls', '--format', '{{.Name}}'), 's', 'it went back to nothing')
      write('ordered.yaml', ordered(image, 'exit 0'))
      await shoal('stack', 'deploy', '-c', 'ordered.yaml', 'o')
      await shoal('stack', 'rm', 's', 'o')
      t.is(await ok(m1, 'ps', '-q'), '')
      await until('their containers are removed', 60, async () => (await ok(m1, 'ps', '-aq')) === '')
      t.is(await ok(m1, 'secret', 'ls', '-q'), '')

      await loseHost(l, folder, image, w1)
      prepare(folder, image)
      const clean = left(m1)
      for (const moment of [
        { verb: 'up', lines: 9 },
        { verb: 'down', lines: 4 },
        { verb: 'deploy', lines: 5 },
      ] as const)
        await killAt(l, folder, moment)
      await shoal('stack', 'rm', 'ks')
      await until('nothing is left in the kernel and on disk', 60, async () => {
        const more = added(clean, left(m1))
        if (more.length > 0) throw new Error(more.join('\n'))
        return true
      })

      write('compose.yaml', watched(image))
      mkdirSync(join(folder.path, 'src'))
      write('src/a', 'old')
      write('version', '1')
      const watch = folder.start('compose', '-p', 'w', 'watch')
      await until('the watch is on', 60, async () => watch.said().includes('Watch enabled'))
      const read = async (path: string): Promise<string> =>
        (await docker(m1, ['exec', 'w-web-1', 'sh', '-c', `cat ${path}; ls /app`])).stdout
      t.is(await read('/app/a'), 'olda\n')
      write('src/b', 'new')
      rmSync(join(folder.path, 'src/a'))
      await until('both changes are there', 60, async () => (await read('/app/b')) === 'newb\n')
      write('version', '2')
      await until('the image was built anew', 60, async () => (await read('/version')).startsWith('2'))
      watch.kill()
      t.is((await watch.end).status, 0)
      await shoal('compose', '-p', 'w', 'down', '-t', '0')
      const names = (await call<{ Name: string }[]>(m1.socket, 'GET', '/networks')).map((n) => n.Name).sort()
      t.deepEqual(names, ['bridge', 'docker_gwbridge', 'host', 'ingress', 'none'])
    } finally {
      folder.remove()
      await l.down()
    }
  },
)
