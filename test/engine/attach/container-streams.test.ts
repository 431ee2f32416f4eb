// What goes in and out of processes: attached clients, exec, logs.
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { until } from '../../support/until.js'
import { lab, nothingIsLeft, rm, run, runToEnd, sh, started } from '../support/containers.js'

run('a client that attached before the start gets every byte, and the exit code is reported', async (t) => {
  t.deepEqual(await runToEnd(sh('echo out; echo err >&2; exit 7')), { stdout: 'out\n', stderr: 'err\n', exitCode: 7 })
})

run('clients that attach while a container starts or goes see its end', async (t) => {
  const attachDuring = async (call: Promise<unknown>, id: string): Promise<number[]> => {
    let isOver = false
    const over = call.finally(() => {
      isOver = true
    })
    const attached: number[] = []
    while (!isOver && attached.length < 12)
      attached.push(
        ...(await lab.call('attach', id, {}).then(
          (a) => [a],
          () => [],
        )),
      )
    await over
    return attached
  }
  for (let i = 0; i < 2; i++) {
    const { id } = await lab.call('create', sh('sleep 2; echo late'), { name: '' })
    for (const a of await attachDuring(lab.call('start', id), id)) t.is((await lab.call('output', a)).stdout, 'late\n')
    for (const a of await attachDuring(rm(id), id)) t.is((await lab.call('output', a)).stdout, '')
  }
})

run('typed input reaches the process, and its end closes it', async (t) => {
  const { id } = await lab.call('create', sh('cat; echo done', { OpenStdin: true, StdinOnce: true }), { name: '' })
  const a = await lab.call('attach', id, {})
  await lab.call('start', id)
  await lab.call('write', a, 'hello\n')
  await lab.call('end', a)
  t.like(await lab.call('output', a), { stdout: 'hello\ndone\n' })
  await rm(id)
})

run('detach keys leave a terminal container running, and several clients see the same', async (t) => {
  const { id } = await lab.call('create', sh('read x; echo got $x; sleep 60', { Tty: true, OpenStdin: true }), {
    name: '',
  })
  const [a, b] = [await lab.call('attach', id, {}), await lab.call('attach', id, { stdin: false })]
  await lab.call('start', id)
  await lab.call('write', a, 'word\n')
  await until('it has answered', async () =>
    (await lab.call('logs', id, {}, 60_000)).some((l: { text: string }) => l.text.includes('got word')),
  )
  await lab.call('write', a, '\x10\x11')
  t.true(await lab.call('detached', a))
  t.is((await lab.call('get', id)).state.status, 'running')
  await lab.call('kill', id, 'KILL')
  t.regex((await lab.call('output', b)).stdout, /got word/)
  await rm(id)
})

run('exec: output, exit code, user, terminal, and a command that is not there', async (t) => {
  const id = await started(sh('sleep 60'))
  const inspect = async (e: { id: string; attachment: number }) => {
    const output = await lab.call('output', e.attachment)
    return { output, view: await lab.call('execInspect', e.id) }
  }
  const first = await inspect(
    await lab.call(
      'exec',
      id,
      { cmd: ['sh', '-c', 'id -u; echo $V; echo e >&2; exit 9'], env: ['V=x'], user: '2' },
      { tty: false, detachKeys: '' },
    ),
  )
  t.deepEqual(first.output, { stdout: '2\nx\n', stderr: 'e\n' })
  t.like(first.view, { running: false, exitCode: 9 })
  // A stream that ends tells that the exit code is known, also when the process closed its output long before.
  const silent = { cmd: ['sh', '-c', 'exec >&- 2>&-; sleep 0.3; exit 8'] }
  const closed = await inspect(await lab.call('exec', id, silent, { tty: false, detachKeys: '' }))
  t.like(closed.view, { running: false, exitCode: 8 })
  const typed = await lab.call(
    'exec',
    id,
    { cmd: ['sh', '-c', 'read a; echo "<$a>"; stty size'], tty: true, attachStdin: true },
    { tty: true, detachKeys: '', consoleSize: [33, 99] },
  )
  await lab.call('write', typed.attachment, 'in\n')
  const second = await inspect(typed)
  t.regex(second.output.stdout, /33 99/)
  const error = await t.throwsAsync(lab.call('exec', id, { cmd: ['nope'] }, { tty: false, detachKeys: '' }))
  t.like(error, { kind: 'invalid', fields: { exitCode: 127 } })
  t.regex(error!.message, /executable file not found in \$PATH/)
  const table = await lab.call('top', id, '')
  t.true(table.processes.some((p: string[]) => p.at(-1)!.includes('sleep 60')))
  await rm(id)
})

run('logs: the tail, by time, only one stream, and following until the end', async (t) => {
  const { id } = await lab.call(
    'create',
    sh('for i in 1 2 3 4 5; do echo $i; done; echo e >&2; read x; echo last', { OpenStdin: true, StdinOnce: true }),
    { name: '' },
  )
  const a = await lab.call('attach', id, {})
  await lab.call('start', id)
  const texts = (l: { text: string }[]): string => l.map((e) => e.text.trim()).join(' ')
  await until('all but the last line is there', async () =>
    texts(await lab.call('logs', id, {}, 60_000)).endsWith(' e'),
  )
  const between = Date.now() + 1
  await until('that time is over', () => Date.now() > between)
  await lab.call('end', a)
  t.is(texts(await lab.call('logs', id, { follow: true }, 60_000)), '1 2 3 4 5 e last')
  t.is(texts(await lab.call('logs', id, { tail: 2 }, 60_000)), 'e last')
  t.is(texts(await lab.call('logs', id, { tail: 2, stderr: false }, 60_000)), '5 last')
  t.is(texts(await lab.call('logs', id, { tail: 0 }, 60_000)), '')
  t.is(texts(await lab.call('logs', id, { stdout: false }, 60_000)), 'e')
  t.is(texts(await lab.call('logs', id, { sinceMs: between }, 60_000)), 'last')
  t.is(texts(await lab.call('logs', id, { untilMs: between }, 60_000)), '1 2 3 4 5 e')
  await rm(id)
})

run('a rotating log is followed through all its files without losing a line', async (t) => {
  const { id } = await lab.call(
    'create',
    sh('i=0; while [ $i -lt 3000 ]; do echo line-$i-xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx; i=$((i+1)); done', {
      HostConfig: { LogConfig: { Type: 'json-file', Config: { 'max-size': '100k', 'max-file': '10' } } },
    }),
    { name: '' },
  )
  await lab.call('start', id)
  const lines = await lab.call('logs', id, { follow: true }, 60_000)
  t.is(lines.length, 3000)
  t.true(lines.every((l: { text: string }, i: number) => l.text.startsWith(`line-${i}-`)))
  t.is((await lab.call('logs', id, { tail: 2500 }, 60_000)).length, 2500)
  t.true(existsSync(join(lab.root, 'data/containers', id, `${id}-json.log.1`)))
  await rm(id)
})

run('much output arrives whole at a client that reads, and in the log', async (t) => {
  const { id } = await lab.call('create', sh('head -c 20000000 /dev/zero | tr "\\0" x; echo'), { name: '' })
  const a = await lab.call('attach', id, { stdin: false })
  await lab.call('start', id)
  t.is((await lab.call('output', a)).stdout.length, 20_000_001)
  const lines = (await lab.call('logs', id, { follow: true }, 60_000)) as { text: string }[]
  t.is(lines.map((l) => l.text).join('').length, 20_000_001)
  await rm(id)
})

nothingIsLeft()
