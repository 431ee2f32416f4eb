// The daemon dies at each event of a build in turn: the next one finds all that was whole, and nothing else.
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { cacheMount, copy, image, local, path, plan, run } from './plans.js'
import { named, ran, solverLab } from './solver-lab.js'

const { it, lab } = solverLab()

it('a daemon that is killed at any event of a build leaves nothing but cached steps, and the next build continues from them', async (t) => {
  const context = lab.folder('killed', { f: 'f\n' })
  const options = { client: { folders: { context } }, image: named('killed:1'), files: ['all'] }
  const cache = join(lab.host.root, 'data/images/cache')
  let killAt = 1
  for (; ; killAt += 2) {
    const mounts = [cacheMount(`c${killAt}`)]
    const p = plan([
      image('base:1'),
      local(),
      run(0, `echo ${killAt}; echo a > /a`, { mounts }),
      copy(0, [path(1, 'f')], '/f'),
      copy(3, [path(2, 'a')], '/a'),
      run(4, `cat /f /a > /all # ${killAt}`),
    ])
    const pid = lab.host.daemonPid
    const isDone = await lab.build(p, { ...options, killAt }).then(
      () => true,
      () => false, // its daemon is gone
    )
    if (isDone) break
    await lab.host.killDaemon()
    t.throws(() => process.kill(pid, 0))
    await lab.host.startDaemon()
    const records: { id: string }[] = await lab.host.call('usage')
    t.deepEqual(readdirSync(cache).sort(), records.map((r) => r.id).sort(), `killed at event ${killAt}`)
    t.deepEqual(lab.host.leftovers(), [])
    const next = await lab.build(p, options)
    t.is(next.error, null)
    t.is(next.files.all, 'f\na\n')
    t.deepEqual(ran(await lab.build(p, options)), ['exporting to image'])
  }
  t.true(killAt > 10, 'events were counted')
  t.true(existsSync(cache))
})
