import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import test from 'ava'

/** What systemd would hear: Node has no datagram sockets with a path. Ends after STOPPING=1. */
const LISTENER = `import json, socket, sys
s = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
s.settimeout(60)
s.bind(sys.argv[1].replace('@', '\\0', 1))
print(json.dumps('listening'), flush=True)
while True:
  said = s.recv(9999).decode()
  print(json.dumps(said), flush=True)
  if 'STOPPING=1' in said: break`

const SPEAKER = `import { notifySystemd, withExtendedTimeout } from ${JSON.stringify(new URL('../../src/daemon/sd-notify.js', import.meta.url).href)}
notifySystemd('READY=1\\nSTATUS=Serving')
notifySystemd('RELOADING=1')
await withExtendedTimeout(Promise.resolve())
console.log(process.env.NOTIFY_SOCKET ?? 'not passed on')
notifySystemd('STOPPING=1')`

const speak = (env: NodeJS.ProcessEnv): Promise<{ stdout: string; stderr: string }> =>
  promisify(execFile)(process.execPath, ['--input-type=module', '-e', SPEAKER], { env: { ...process.env, ...env } })

for (const kind of ['path', 'abstract name'])
  test(`the service manager hears how the daemon is, at a ${kind}`, async (t) => {
    const dir = mkdtempSync(join(tmpdir(), 'shoal-notify-'))
    const address = kind === 'path' ? join(dir, 'socket') : `@${dir}`
    const listener = spawn('python3', ['-c', LISTENER, address], { stdio: ['ignore', 'pipe', 'inherit'] })
    t.teardown(() => {
      listener.kill()
      rmSync(dir, { recursive: true })
    })
    let heard = ''
    listener.stdout.on('data', (d: Buffer) => {
      heard += d
    })
    const closed = once(listener, 'close')
    await once(listener.stdout, 'data')
    const { stdout } = await speak({ NOTIFY_SOCKET: address })
    t.is(stdout, 'not passed on\n')
    await closed
    const lines = heard.trim().split('\n')
    const said = lines.map((l) => JSON.parse(l) as string)
    t.is(said[1], 'READY=1\nSTATUS=Serving')
    t.regex(said[2]!, /^RELOADING=1\nMONOTONIC_USEC=\d+$/)
    t.is(said[3], 'EXTEND_TIMEOUT_USEC=60000000')
    t.is(said[4], 'STOPPING=1')
  })

test('where nobody asked, nothing is said, and a manager that is gone is no error', async (t) => {
  t.is((await speak({ NOTIFY_SOCKET: '' })).stderr, '')
  t.is((await speak({ NOTIFY_SOCKET: '/nowhere/at/all' })).stderr, '')
})
