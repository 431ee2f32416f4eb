// Commands run on this machine, by a fake engine whose image has the shells that the test names.
import { spawnSync } from 'node:child_process'
import test from 'ava'
import { findPipelines } from '../../../src/common/shell-pipeline.js'
import type { ContainerService } from '../../../src/engine/index.js'
import { withPipefail } from '../../../src/worker/backups/pipefail.js'
import { discardOutput, runInTask } from '../../../src/worker/backups/task-command.js'

function image(has: { pipefailInSh: boolean; bash: boolean }): ContainerService {
  let exitCode: number | null = 0
  return {
    list: () => [
      { id: 'c', name: 'db', state: { status: 'running' }, config: { Labels: { 'com.docker.swarm.task.id': 't' } } },
    ],
    secretValues: async () => [],
    execCreate: async (_: string, { cmd: [program, ...args] }: { cmd: string[] }) => {
      const isRefused = program === 'bash' ? !has.bash : !has.pipefailInSh && args.join().includes('pipefail')
      exitCode = isRefused ? 2 : spawnSync('bash', args).status
      return 'e'
    },
    execStart: async () => ({ output: [], close: () => {} }),
    execInspect: () => ({ exitCode, running: false }),
    execKill: async () => {},
  } as unknown as ContainerService
}

async function run(containers: ContainerService, script: string): Promise<string[]> {
  const { signal } = new AbortController()
  const { command, warnings } = await withPipefail(
    containers,
    { taskIds: ['t'], command: ['/bin/sh', '-c', script] },
    signal,
  )
  await runInTask(containers, { taskIds: ['t'], command }, discardOutput, signal)
  return warnings
}

for (const [name, pipefailInSh] of Object.entries({
  "the image's shell": true,
  'bash, if the shell cannot tell': false,
}))
  test(`a failure early in a pipeline fails the command, with ${name}`, async (t) => {
    const containers = image({ pipefailInSh, bash: !pipefailInSh })
    await t.throwsAsync(run(containers, '(exit 3) | cat'), { code: 'commandFailed', message: /status 3/ })
    t.deepEqual(await run(containers, 'echo rows | cat'), [])
    await t.throwsAsync(run(containers, 'yes | head -1'), { message: /set \+o pipefail/ })
  })

test('where no shell can tell, a pipeline gets a warning, and other commands none', async (t) => {
  const containers = image({ pipefailInSh: false, bash: false })
  t.regex((await run(containers, 'false | cat')).join(), /has no pipefail: add bash/)
  t.deepEqual(await run(containers, 'false || true'), [])
})

test('pipelines are found in scripts, but not in their quoted text', (t) => {
  const inScript = (script: string) => findPipelines(['/bin/sh', '-c', script])
  for (const script of ['a|b', 'a || b | c', 'a "x" | b "y"', 'echo "$(a | b)"', "a 'it'\\''s' | b"])
    t.deepEqual(inScript(script), { scriptIndex: 2, hasNested: false }, script)
  for (const script of ['a || b', "grep -c 'a|b' f", 'psql -c "a | b"', 'a \\| b', 'a >|f', 'set +o pipefail; a | b'])
    t.deepEqual(inScript(script), { scriptIndex: null, hasNested: false }, script)
  for (const script of ["sh -c 'a | b'", 'su postgres -c "a | b"']) t.true(inScript(script).hasNested, script)
  t.is(findPipelines(['bash', '-e', '-c', 'a | b']).scriptIndex, 3)
  t.is(findPipelines(['bash', '-o', 'pipefail', '-c', 'a | b']).scriptIndex, null)
  t.true(findPipelines(['gosu', 'db', 'sh', '-ec', 'a | b']).hasNested)
  t.deepEqual(findPipelines(['psql', '-c', 'a | b']), { scriptIndex: null, hasNested: false })
})

test("the error of a command has its last line without the task's values", async (t) => {
  const output = [{ stream: 'stderr', data: Buffer.from('access denied for s3cr3t-1 with s3cr3t-2') }]
  const containers = {
    ...image({ pipefailInSh: true, bash: true }),
    execStart: async () => ({ output, close: () => {} }),
  }
  const command = { taskIds: ['t'], command: ['sh', '-c', 'false s3cr3t-1'], env: ['PGPASSWORD=s3cr3t-2'] }
  await t.throwsAsync(runInTask(containers as never, command, discardOutput, new AbortController().signal), {
    message: /access denied for <argument> with <PGPASSWORD>$/,
  })
})
