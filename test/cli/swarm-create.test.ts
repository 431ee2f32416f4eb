// `shoal swarm create` with an ssh that runs its scripts here. Each host is a directory, which is its PATH, and a mock daemon.
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { CLIENT_VERSION } from '../../src/cli/version.js'
import { run } from '../support/run.js'

const SHOAL = resolve('bin/shoal')

async function hosts(t: ExecutionContext) {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-create-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  const program = (path: string, text = ''): void => {
    mkdirSync(dirname(join(dir, path)), { recursive: true })
    writeFileSync(join(dir, path), `#!/bin/sh\n${text}\n`, { mode: 0o755 })
  }
  program(
    'laptop/ssh',
    `[ "$1" != -G ] || exit 0
while [ "$1" != -- ]; do shift; done
export H=\${2#*@}
[ -e ${dir}/$H/up ] || { echo "ssh: connect to host $H port 22: No route to host" >&2; exit 255; }
PATH=${dir}/$H:${dir}/bin exec sh -c "$3"`,
  )
  program('bin/id', 'echo 0')
  program('bin/uname', '[ "$1" = -m ] && echo x86_64 || echo $H')
  program('bin/systemctl')
  program('bin/install', `cat >${dir}/$H/docker; chmod +x ${dir}/$H/docker`)
  program('shoal', `PATH='${process.env.PATH}' exec '${SHOAL}' -H unix://${dir}/$H/socket "$@"`)
  program('shoal-9/install.sh', `for n in shoal shoald; do cp ${dir}/shoal ${dir}/$H/$n; done`)
  const links = 'for n in sh cat mktemp rm tar gzip cp chmod; do ln -s "$(command -v $n)" bin/; done'
  execFileSync('sh', ['-c', `${links}; tar -czf shoal-${CLIENT_VERSION}-linux-x64.tar.gz shoal-9`], { cwd: dir })

  /** The swarm of each host that has one. */
  const swarms = new Map<string, string>()
  const refusing = new Set<string>()
  /** The host names of managers that are down. */
  const lost: string[] = []
  const changes: string[] = []
  for (const name of ['a', 'b', 'c']) {
    program(`${name}/up`)
    const answer = (method: string, path: string): unknown => {
      const ID = swarms.get(name)
      if (method === 'POST') {
        if (ID || refusing.has(name)) return undefined
        changes.push(`${name} ${path}`)
        swarms.set(name, 'first')
        return name
      }
      if (path === '/_ping') return 'OK'
      if (path === '/info')
        return {
          Swarm: {
            NodeID: ID ? name : '',
            NodeAddr: name,
            LocalNodeState: ID ? 'active' : 'inactive',
            Cluster: ID && { ID },
          },
        }
      if (path === '/swarm') return ID && { ID, JoinTokens: { Manager: 'SWMTKN-m' } }
      if (path !== '/nodes') return []
      const node = (id: string, Hostname: string, State: string) => ({
        ID: id,
        Spec: { Role: 'manager' },
        Description: { Hostname },
        Status: { State },
      })
      const ready = [...swarms.keys()].filter((n) => swarms.get(n) === ID)
      return [...ready.map((n) => node(n, n, 'ready')), ...lost.map((n) => node(`old-${n}`, n, 'down'))]
    }
    const server = createServer((request, response) => {
      const body = answer(request.method!, request.url!.replace(/^\/v[\d.]+|\?.*/g, ''))
      response.writeHead(body ? 200 : 503).end(JSON.stringify(body ?? { message: 'refused' }))
    })
    t.teardown(() => server.close())
    await once(server.listen(join(dir, name, 'socket')), 'listening')
  }
  const env = { HOME: dir, PATH: `${dir}/laptop:${process.env.PATH}` }
  const shoal = (line: string) => run(SHOAL, line.split(' '), { cwd: dir, env })
  const fails = async (line: string, message: RegExp): Promise<void> => {
    const { status, stderr } = await shoal(line)
    t.regex(stderr, message)
    t.is(status, 1)
  }
  return { dir, swarms, refusing, lost, changes, shoal, fails }
}

test('bad input and an unreachable host change nothing', async (t) => {
  const { dir, fails } = await hosts(t)
  await fails('swarm create root@a root@x', /^root@x: .*No route to host: check the address.*\nNo host was changed.\n$/)
  await fails('swarm create root@a a', /^a: has the host name "a", like root@a/)
  await fails('swarm create root@', /^invalid host "root@"/)
  await fails('swarm create --advertise-addr 192.0.2.1 a b', /specify an interface/)
  writeFileSync(join(dir, 'shoal_1_arm64.deb'), '')
  await fails('swarm create --package shoal_1_arm64.deb a', /is for arm64: specify one for amd64/)
  t.false(existsSync(join(dir, 'a/shoald')))
  t.false(existsSync(join(dir, '.docker')))
})

test('a second run continues, and the context fails over only within its swarm', async (t) => {
  const { dir, swarms, refusing, changes, shoal, fails } = await hosts(t)
  refusing.add('b')
  await fails('swarm create root@a root@b', /root@b: .*refused\n.*run the command again/)
  refusing.clear()
  const second = await shoal('swarm create root@b root@a')
  t.is(second.stdout, 'root@a: a is a manager of this swarm (a)\nroot@b: b is a manager of this swarm (b)\n')
  await fails('swarm create root@c', /context "swarm" exists, for ssh:\/\/root@a/)
  t.like(await shoal('node add --role manager root@b root@c'), { status: 0 })
  t.deepEqual(changes, ['a /swarm/init', 'b /swarm/join', 'c /swarm/join'])

  rmSync(join(dir, 'a/up'))
  swarms.set('b', 'second')
  t.like(await shoal('secret ls'), {
    status: 0,
    stderr: 'WARNING: the manager at ssh://root@a is not available: using ssh://root@c\n',
  })
  await fails('swarm leave', /in another swarm.*choose it with shoal -H ssh:\/\/root@c/s)
  await fails('node rm self', /"self" is the node at ssh:\/\/root@a/)
  await fails('swarm create root@c root@b', /^root@b: is in a swarm already/)
})

test('a host does not silently join beside the lost manager that it replaces', async (t) => {
  const { dir, lost, shoal, fails } = await hosts(t)
  await shoal('swarm create root@a')
  lost.push('b')
  await fails('swarm create root@a root@b', /^root@b: .*run shoal node rm --force old-b first\nNo host was changed/)
  t.false(existsSync(join(dir, 'b/shoald')))
  const { status, stderr } = await shoal('node add --role manager root@b')
  t.regex(stderr, /^WARNING: root@b: .*counts towards the quorum.*node rm --force old-b$/m)
  t.is(status, 0)
})

test('a manager without docker gets a command for the contexts of docker', async (t) => {
  const { dir, shoal } = await hosts(t)
  await shoal('swarm create --dependencies=false root@a')
  t.false(existsSync(join(dir, 'a/docker')))
  await shoal('swarm create root@a')
  t.regex(readFileSync(join(dir, 'a/docker'), 'utf8'), /^#!\/bin\/sh\n# Written by shoal:.*\nexec shoal "\$@"\n$/s)
})
