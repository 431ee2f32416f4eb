// Docker's own clients build over BuildKit's protocol. Which are installed decides what is tried: test/integration/buildkit/clients.ts.

import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { SHOAL } from '../../src/lab/index.js'
import { skip } from '../support/skip.js'
import { type BuildClient, buildClients, Context, type Files, hasCompose, ranSteps } from './buildkit/clients.js'
import { imageContents } from './buildkit/image-contents.js'
import { CACHE, IMAGES, REFUSALS } from './buildkit/images.js'
import { call, type Lab, type LabHost, lab, ok, until, webImage } from './support.js'

const clients = buildClients()
let l: Lab
let m1: LabHost

test.before(async () => {
  if (clients.length === 0) return
  l = await lab('ibb', '10.92.46', 1, 0)
  ;[m1] = l.plan.hosts as [LabHost]
  await ok(m1, 'tag', await webImage(l, m1), 'base:1')
})
test.after.always(async () => {
  await l?.down()
})

/** Once with each client that is there. */
function each(
  title: string,
  run: (t: ExecutionContext, client: BuildClient) => Promise<void>,
  needsBuildx = false,
): void {
  const fit = clients.filter((c) => !needsBuildx || c.kind === 'buildx')
  test.serial(title, async (t) => {
    t.timeout(240_000)
    if (fit.length === 0)
      return skip(t, `no docker ${needsBuildx ? 'with buildx' : '18.09 to 22, and none with buildx'} is installed`)
    for (const client of fit) await run(t, client)
  })
}

function context(t: ExecutionContext, client: BuildClient, files: Files): Context {
  const made = new Context(client, m1, files)
  t.teardown(() => made.remove())
  return made
}

for (const c of IMAGES)
  each(
    c.title,
    async (t, client) => {
      const { status, text } = await context(t, client, c.files).build('-t', 'made:1', ...(c.args ?? []))
      t.is(status, 0, text)
      const image = await imageContents(m1, 'made:1', 'base:1')
      t.deepEqual(image, { config: c.config ?? {}, history: c.history, layers: c.layers } as typeof image)
    },
    c.needsBuildx,
  )

each('an error is reported with its line', async (t, client) => {
  for (const { dockerfile, says, line } of REFUSALS) {
    const { status, text } = await context(t, client, { Dockerfile: dockerfile }).build()
    t.is(status, 1, dockerfile)
    const said = text.trimEnd().split('\n')
    t.true(said.at(-1)!.endsWith(says), `${says}: ${text}`)
    if (line && client.kind === 'buildx') t.regex(text, new RegExp(`^ +${line} \\| >>> `, 'm'), text)
  }
})

each('a step runs again when something changes that it depends on', async (t, client) => {
  await call(m1.socket, 'POST', '/build/prune?all=1')
  const c = context(t, client, CACHE.files)
  const build = async (...args: string[]): Promise<string[]> => {
    const { status, text } = await c.build('--secret', 'id=s,src=s', ...args)
    t.is(status, 0, text)
    return ranSteps(text)
  }
  t.is((await build('--no-cache')).length, 5)
  for (const { what, files = {}, args = [], ran } of CACHE.changes) {
    c.write(files)
    t.deepEqual(await build(...args), ran, what)
  }
})

each(
  'a file with the name, size and mtime of a cached one is copied with its own contents',
  async (t, client) => {
    const Dockerfile = 'FROM scratch\nCOPY . /\nCOPY --from=more f /g\n'
    for (const command of ['$DOCKER', SHOAL]) {
      const c = context(t, client, { Dockerfile, 'a/app/f': 'a', 'b/app/f': 'b' })
      const { stdout, text } = await c.shell(`
      build() {
        touch -d @1000.5 */app/f
        ${command} build -f Dockerfile --build-context more=$2/app -o out $1/app >&2 && cat out/f out/g && rm -r out
      }
      build a a; build a b; build b b; printf c >b/app/f; build b b`)
      t.is(stdout, 'aaabbbcc', text)
    }
  },
  true,
)

function commandOf(pid: string): string {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8').replaceAll('\0', ' ').trim()
  } catch {
    return '' // no process, or one that has ended
  }
}

each('an interrupted build ends its command', async (t, client) => {
  const c = context(t, client, { Dockerfile: 'FROM base:1\nRUN echo begun; exec sleep 4747\n' })
  const { running, done } = c.start(['build', '--progress=plain', '.'])
  const isRunning = (): boolean => readdirSync('/proc').some((pid) => commandOf(pid) === 'sleep 4747')
  await until('the command runs', 60, async () => isRunning())
  running.kill('SIGINT')
  t.not((await done).status, 0)
  await until('the command has ended', 60, async () => !isRunning())
})

each('results go to folders and archives of the client', async (t, client) => {
  const c = context(t, client, { Dockerfile: 'FROM scratch\nCOPY f /d/\n', f: 'f' })
  t.is((await c.build('--output', 'out')).status, 0)
  t.is(readFileSync(join(c.dir, 'out/d/f'), 'utf8'), 'f')
  t.is((await c.build('--output', 'type=tar,dest=out.tar')).status, 0)
  t.true(readFileSync(join(c.dir, 'out.tar')).includes('d/f'))
  const quiet = await c.run(['build', '-q', '-t', 'made:1', '.'])
  t.is(quiet.stdout.trim(), await ok(m1, 'image', 'inspect', '-f', '{{.Id}}', 'made:1'))
})

each('thousands of patterns reach the client', async (t, client) => {
  const patterns = Array.from({ length: 5000 }, (_, i) => `left-${i}`).join('\n')
  const c = context(t, client, {
    Dockerfile: 'FROM scratch\nCOPY . /\n',
    '.dockerignore': `${patterns}\nDockerfile\n.dockerignore\n`,
    'left-4999': 'no',
    kept: 'kept',
  })
  const { status, text } = await c.build('-t', 'made:1')
  t.is(status, 0, text)
  t.deepEqual((await imageContents(m1, 'made:1', 'base:1')).layers, [{ '/kept': '0644 kept' }])
})

each('a context on standard input is built', async (t, client) => {
  const c = context(t, client, { 'd/Dockerfile': 'FROM scratch\nCOPY f /\n', 'd/f': 'f' })
  const { status, text } = await c.shell('tar -C d -c . | "$DOCKER" build --progress=plain -t made:1 -')
  t.is(status, 0, text)
  t.deepEqual((await imageContents(m1, 'made:1', 'base:1')).layers, [{ '/f': '0644 f' }])
})

each(
  'targets of one call that stand on each other are built in order',
  async (t, client) => {
    const c = context(t, client, {
      'docker-bake.json': JSON.stringify({
        group: { default: { targets: ['a', 'b'] } },
        target: {
          a: { 'dockerfile-inline': 'FROM base:1\nRUN echo a > /a' },
          b: { 'dockerfile-inline': 'FROM a\nRUN cat /a /a > /b', contexts: { a: 'target:a' }, tags: ['made:1'] },
        },
      }),
    })
    const { status, text } = await c.run(['buildx', 'bake', '--progress=plain'])
    t.is(status, 0, text)
    const { layers } = await imageContents(m1, 'made:1', 'base:1')
    t.deepEqual(layers, [{ '/a': '0644 a\n' }, { '/b': '0644 a\na\n' }])
  },
  true,
)

each(
  'a repository has the definition of its targets',
  async (t, client) => {
    const c = context(t, client, {
      'repository/docker-bake.json': JSON.stringify({
        target: {
          default: { context: 'sub', tags: ['made:1'], contexts: { top: '.' } },
        },
      }),
      'repository/top': 'top',
      'repository/sub/Dockerfile': 'FROM scratch\nCOPY f /\nCOPY --from=top top /\n',
      'repository/sub/f': 'f',
    })
    // Served on the host itself: its network has no way out.
    const port = '19418'
    const served = await c.shell(`
      set -e
      cd repository && git init -q -b main . && git add -A && git -c user.name=a -c user.email=a@example.com commit -qm a
      git clone -q --bare . ../served.git && cd .. && git -C served.git update-server-info`)
    t.is(served.status, 0, served.text)
    const inHost = [`--net=/run/netns/${m1.netns}`]
    const { running: web } = c.start(
      [...inHost, 'busybox', 'httpd', '-f', '-p', `127.0.0.1:${port}`, '-h', c.dir],
      {},
      'nsenter',
    )
    t.teardown(() => web.kill())
    await until('the repository is served', 60, () => l.inNetns(m1.netns, ['ss', '-Hltn', `sport = :${port}`]))
    const { status, text } = await c.run(['buildx', 'bake', '--progress=plain', `http://127.0.0.1:${port}/served.git`])
    t.is(status, 0, text)
    t.deepEqual((await imageContents(m1, 'made:1', 'base:1')).layers, [{ '/f': '0644 f' }, { '/top': '0644 top' }])
  },
  true,
)

each(
  'an image is pushed as it is built, and its cache with it',
  async (t, client) => {
    const c = context(t, client, { Dockerfile: 'FROM base:1\nRUN cat /proc/sys/kernel/random/uuid > /id\n' })
    const name = `${l.plan.registry}/made:1`
    const pushed = await c.build('--push', '--cache-to', 'type=inline', '-t', name)
    t.is(pushed.status, 0, pushed.text)
    await ok(m1, 'image', 'rm', name)
    await c.run(['buildx', 'prune', '-af'])
    t.deepEqual(ranSteps((await c.build('--cache-from', name)).text), [])
    await c.run(['buildx', 'prune', '-af'])
    t.deepEqual(ranSteps((await c.build('--cache-from', `${l.plan.registry}/none`)).text), ['2/2'])
  },
  true,
)

each(
  'compose builds a project and brings it up',
  async (t, client) => {
    if (!hasCompose(client)) return skip(t, `${client.docker} has no plugin compose`)
    const service = (name: string, build: object): object => ({ image: `${name}:1`, network_mode: 'none', build })
    const c = context(t, client, {
      'compose.yml': JSON.stringify({
        services: {
          one: {
            ...service('one', { dockerfile_inline: 'FROM base:1\nARG A\nRUN echo $$A > /a\n', args: { A: 'x' } }),
            command: 'cat /a',
          },
          two: { ...service('two', { context: '.', target: 't', secrets: ['s'] }), command: 'cat /s' },
        },
        secrets: { s: { file: 'secret' } },
      }),
      Dockerfile: 'FROM base:1 AS t\nRUN --mount=type=secret,id=s cp /run/secrets/s /s\nFROM t\nRUN exit 5\n',
      secret: 'secret\n',
    })
    const project = ['compose', '-p', 'ibk']
    const up = await c.run([...project, '--progress', 'plain', 'up', '--build'])
    t.is(up.status, 0, up.text)
    const { stdout } = await c.run([...project, 'logs', '--no-log-prefix'])
    // Compose clears each line first.
    t.deepEqual(stdout.replaceAll('\u001b[2K', '').trim().split('\n').sort(), ['secret', 'x'])
    t.is((await c.run([...project, 'down'])).status, 0)
  },
  true,
)
