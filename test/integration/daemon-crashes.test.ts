import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { hostDir } from '../../src/lab/plan.js'
import { lab, until } from './support.js'

test.serial("a daemon's crash fails its test, also after a restart, and the lab is removed", async (t) => {
  t.timeout(240_000)
  const preload = 'process.on("SIGALRM", () => { throw new Error("planted bug") })'
  process.env.NODE_OPTIONS = `--import=data:text/javascript,${encodeURIComponent(preload)}`
  const l = await lab('crashed', '10.92.207', 1, 0)
  t.teardown(() => l.down())
  const host = l.host('m1')
  process.kill(Number(readFileSync(join(hostDir(host), 'shoald.pid'), 'utf8')), 'SIGALRM')
  await until('the daemon has exited', 60, async () => !l.isUp(host))
  await l.startDaemon(host)
  await t.throwsAsync(l.down(), { message: /^the daemon of m1 crashed: .*Error: planted bug/ })
  t.false(existsSync(l.plan.dir))
})
