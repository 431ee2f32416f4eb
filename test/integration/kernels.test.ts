import { createWriteStream } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import test from 'ava'
import { webRootfs } from '../../src/lab/index.js'
import { Machine } from '../vm/machine.js'
import { clock } from './support.js'

/** An emulated machine on a busy host is very slow. */
const STEP_SECONDS = 900

// The machine that tests run on has one kernel; users have many. This one is the oldest that Debian still ships with.
test("on Debian 12's kernel a container starts and its published port answers", async (t) => {
  t.timeout(1_800_000, 'a virtual machine, and what it takes from Debian the first time')
  const dir = await mkdtemp(join(tmpdir(), 'shoal-kernels-'))
  t.teardown(() => rm(dir, { recursive: true, force: true }))
  await pipeline(webRootfs(), createWriteStream(join(dir, 'web.tar')))

  const began = clock.monotonic()
  const told = (what: string): void => t.log(`${what} after ${((clock.monotonic() - began) / 1000).toFixed(0)} s`)
  const machine = await Machine.boot({ kernel: 'bookworm', root: 'build', files: [join(dir, 'web.tar')] })
  t.teardown(() => machine.close())
  const kernel = await machine.ok('uname -r')
  t.regex(kernel, /^6\.1\./)
  told(`Linux ${kernel}`)

  await machine.ok(
    `shoald >/tmp/log 2>&1 &
    while [ ! -S /run/shoal/shoal.sock ]; do kill -0 $! || { cat /tmp/log; exit 1; }; sleep 0.2; done`,
    STEP_SECONDS,
  )
  told('the daemon')
  await machine.ok(
    `shoal import --change 'CMD ["httpd", "-f", "-p", "80", "-h", "/var/www"]' web.tar web`,
    STEP_SECONDS,
  )
  told('the image')
  const container = await machine.run(
    'shoal run -d -p 8080:80 web && for n in $(seq 20); do timeout 10 wget -qO- http://127.0.0.1:8080/ && break; sleep 1; done',
    { seconds: STEP_SECONDS },
  )
  told('the container')
  t.is(container.status, 0, container.output)
  t.regex(container.output, /It swims/)
})
