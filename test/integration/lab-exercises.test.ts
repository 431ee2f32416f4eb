// Does each built-in exercise by its printed solution, in one lab. test/lab/exercises.test.ts has the files and wrong ways.
import { dirname, join } from 'node:path'
import test from 'ava'
import { systemClock as clock } from '../../src/common/clock.js'
import { builtInFiles, exerciseName } from '../../src/lab/exercises/catalog.js'
import { readExercise } from '../../src/lab/exercises/file.js'
import { judge, resultLines } from '../../src/lab/exercises/judge.js'
import { observe } from '../../src/lab/exercises/observe.js'
import { readProgress } from '../../src/lab/exercises/progress.js'
import { forStudent } from '../../src/lab/exercises/texts.js'
import { Lab } from '../../src/lab/index.js'
import { LabCommand, SHOAL } from '../lab/support.js'
import { STAGED } from '../support/programs.js'
import { type Result, run } from '../support/run.js'

const SOLVED_WITHIN_MS = 120_000
const lab = new LabCommand('exall', '10.93.50')
const env = { ...lab.env, DOCKER_HOST: '', PATH: `${dirname(SHOAL)}:${process.env.PATH}` }

/** What the check has to say before anything is done. */
const MISSING: Readonly<Record<string, string>> = {
  'init-and-join': 'no host is in a swarm',
  scaling: 'web has 1 replica, not 4',
  'overlay-dns': 'in a task of client, this fails',
  secrets: 'db does not get the secret db_password',
  'rolling-update': 'web was not updated to localhost/web:2 yet',
  drain: 'w1 was not drained yet',
  'leader-loss': 'web has 1 replica, not 3 or more',
  'quorum-loss': 'more than half of',
  partition: 'packets still pass from m1 to m3',
  'slow-link': 'the rate from m1 to m3 is not limited',
  locking: 'autolock is off',
  upgrade: 'm1 was not upgraded yet',
}

const shell = (script: string): Promise<Result> => run('sh', ['-ec', script], { env, cwd: lab.dir, timeout: 300_000 })

/** Waits until the checks pass, without the cost of a command for each attempt. */
async function waitUntilSolved(file: string): Promise<void> {
  const { checks } = readExercise(file, {}, () => {})
  const opened = Lab.open(lab.name, clock)
  const { startMs, remembered } = readProgress(opened.plan)!
  for (const deadline = clock.monotonic() + SOLVED_WITHIN_MS; ; await clock.sleep(1000)) {
    const results = await judge(checks, await observe(opened, startMs!), remembered)
    if (results.every(({ missing }) => missing.length === 0)) return
    if (clock.monotonic() > deadline) throw new Error(resultLines(results).join('\n'))
  }
}

test.before(() => lab.run('down'))
test.after.always(() => lab.close())

test.serial("a lab of the user's is only replaced after a question", async (t) => {
  await lab.ok('up', '--managers', '1', '--workers', '0', '--subnet', lab.subnet)
  const pid = lab.daemonPid('m1')
  const asked = await shell(`echo n | shoal lab exercise --name ${lab.name} scaling`)
  t.is(asked.status, 1)
  t.regex(asked.stdout, /Lab "exall" was not made by an exercise\. This will remove it/)
  t.is(lab.daemonPid('m1'), pid)
  t.regex(await lab.refused('exercise', '--check'), /lab "exall" has no exercise/)
})

for (const [i, file] of builtInFiles().entries()) {
  const name = exerciseName(file)
  test.serial(`the check of ${name} fails, and passes after its solution`, async (t) => {
    t.timeout(600_000)
    // The daemon of a full run is started by a script with an absolute path, so a copy of it has no other version.
    const shoal = name === 'upgrade' && STAGED ? join(STAGED, 'bin/shoal') : 'shoal'
    const flags = i === 0 ? '--force' : ''
    const pid = name === 'secrets' && lab.daemonPid('m1')
    const started = await shell(`${shoal} lab exercise --name ${lab.name} --subnet ${lab.subnet} ${flags} ${name}`)
    t.is(started.status, 0, started.stdout + started.stderr)
    if (pid) t.is(lab.daemonPid('m1'), pid, 'the next exercise keeps the daemons')
    const step = /^ {2}shoal context use .*/m.exec(started.stdout)?.[0]
    if (step) await shell(step)

    const before = await lab.run('exercise', '--check')
    t.is(before.status, 1, before.stdout + before.stderr)
    t.true(before.stdout.includes(MISSING[name]!), before.stdout + before.stderr)

    const solution = forStudent(readExercise(file, {}, () => {}).solution, lab.name)
    const solved = await shell(solution.replace(/ --check$/m, '$& || test $? = 1'))
    t.is(solved.status, 0, solved.stdout + solved.stderr)
    await waitUntilSolved(file)
    t.regex(await lab.ok('exercise', '--check'), /^Solved\./m)
  })
}

test.serial('the check names a host that is off, and nothing is left of the lab', async (t) => {
  await lab.ok('kill', 'm1')
  const check = await lab.run('exercise', '--check')
  t.like(check, { status: 1, stderr: '' })
  t.regex(check.stdout, /the swarm has no leader.*: m1 is off/)
  await lab.ok('down')
  t.deepEqual(lab.kernelObjects(), [])
  t.is((await shell('shoal context ls --quiet')).stdout, 'default\n')
})
