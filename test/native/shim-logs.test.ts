// The log files that the shim writes.
import { execFileSync } from 'node:child_process'
import { closeSync, existsSync, fstatSync, mkdirSync, openSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { eventually, type Json } from './helpers.js'
import { run, sh, shims } from './shim-helpers.js'

const { base, container } = shims('logs')

run('long lines are cut at 16 KiB, the log rotates, and extra attributes stand in each line', async (t) => {
  const c = container(
    sh('head -c 40000 /dev/zero | tr "\\0" x; echo; for i in $(seq 300); do echo line $i; done; printf tail'),
    {
      log: {
        driver: 'json-file',
        path: join(base, 'rot.log'),
        maxSizeBytes: 20000,
        maxFiles: 3,
        mode: 'non-blocking',
        bufferBytes: 1024,
        extra: { a: 'b' },
      },
    },
  )
  await c.run()
  const files = ['rot.log.2', 'rot.log.1', 'rot.log'].map((f) => join(base, f)).filter(existsSync)
  t.is(files.length, 3)
  t.false(existsSync(join(base, 'rot.log.3')))
  const lines = files.flatMap((f) => readFileSync(f, 'utf8').trim().split('\n')).map((l) => JSON.parse(l) as Json)
  for (const l of lines) {
    t.deepEqual(l['attrs'], { a: 'b' })
    t.regex(l['time'], /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,9})?Z$/)
    t.true((l['log'] as string).length <= 16384)
  }
  t.is(lines.at(-1)?.['log'], 'tail')
  t.is(lines.at(-2)?.['log'], 'line 300\n')
})

run('a long line is not cut within a character', async (t) => {
  const path = join(base, 'utf8.log')
  const script = 'for c in é € 😀; do printf a; yes $c | head -n 20000 | tr -d "\\n"; echo; done'
  const log = {
    driver: 'json-file',
    path,
    maxSizeBytes: 0,
    maxFiles: 1,
    mode: 'blocking',
    bufferBytes: 1024,
    extra: null,
  }
  await container(sh(script), { log }).run()
  const pieces = readFileSync(path, 'utf8').trim().split('\n')
  const text = pieces.map((piece) => (JSON.parse(piece) as Json)['log']).join('')
  t.true(text === ['é', '€', '😀'].map((c) => `a${c.repeat(20000)}\n`).join(''))
})

run('a log of one file is replaced, not cut short: who reads the old one reads it out', async (t) => {
  const path = join(base, 'one.log')
  const c = container(sh('echo first; read x; for i in $(seq 300); do echo line $i; done'), {
    stdin: true,
    log: {
      driver: 'json-file',
      path,
      maxSizeBytes: 4000,
      maxFiles: 1,
      mode: 'blocking',
      bufferBytes: 1024,
      extra: null,
    },
  })
  await c.start()
  await eventually(() => existsSync(path) && readFileSync(path, 'utf8').includes('first'), 'the first line')
  const fd = openSync(path, 'r')
  try {
    const s = await c.connect()
    await s.ask({ op: 'attach', stdin: true, stdout: false, stderr: false })
    s.send('i', 'go\n')
    await c.ended()
    t.is(fstatSync(fd).nlink, 0)
    t.regex(readFileSync(fd, 'utf8'), /first/)
    t.regex(readFileSync(path, 'utf8'), /line 300/)
    t.false(existsSync(`${path}.next`))
  } finally {
    closeSync(fd)
  }
})

run('a disk that takes no new file stops the rotation before anything moves, and the log goes on', async (t) => {
  const disk = join(base, 'few-files')
  mkdirSync(disk)
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'nr_inodes=4', 'few', disk])
  try {
    const path = join(disk, 'l.log')
    writeFileSync(`${path}.1`, 'newer\n')
    writeFileSync(`${path}.2`, 'older\n')
    const c = container(sh('for i in $(seq 300); do echo line $i; done'), {
      log: {
        driver: 'json-file',
        path,
        maxSizeBytes: 2000,
        maxFiles: 3,
        mode: 'blocking',
        bufferBytes: 1024,
        extra: null,
      },
    })
    await c.run()
    t.is(readFileSync(`${path}.1`, 'utf8'), 'newer\n')
    t.is(readFileSync(`${path}.2`, 'utf8'), 'older\n')
    t.is(readFileSync(path, 'utf8').trim().split('\n').length, 300)
  } finally {
    execFileSync('umount', [disk])
  }
})

run('bytes that are not UTF-8 and control characters stay valid JSON', async (t) => {
  const c = container(sh("printf 'a\\377b\\001\"\\\\\\n'"))
  await c.run()
  t.is(c.log(), 'a\ufffdb\u0001"\\\n')
})

run('every byte, at any place of a line, comes back as it was', async (t) => {
  const text = Buffer.concat(
    [0, 7, 8].flatMap((before) =>
      Array.from({ length: 256 }, (_, byte) =>
        Buffer.concat([Buffer.alloc(before, 'é'), Buffer.from([byte]), Buffer.from('tail € \u{1f600}\n')]),
      ),
    ),
  )
  const c = container(sh(`printf '${[...text].map((b) => `\\${b.toString(8).padStart(3, '0')}`).join('')}'`))
  await c.run()
  t.is(c.log(), text.toString('utf8'))
})

run('a steady stream of short lines, which is read in batches, arrives complete and in order', async (t) => {
  const path = join(base, 'steady.log')
  const script = 'for i in $(seq 2000); do echo $i; for j in $(seq 20); do :; done; done; seq 2001 50000'
  const log = {
    driver: 'json-file',
    path,
    maxSizeBytes: 0,
    maxFiles: 1,
    mode: 'blocking',
    bufferBytes: 1024,
    extra: null,
  }
  await container(sh(script), { log }).run()
  const numbers = readFileSync(path, 'utf8')
    .trim()
    .split('\n')
    .map((line) => Number(JSON.parse(line).log))
  t.deepEqual([numbers.length, numbers.findIndex((n, i) => n !== i + 1)], [50_000, -1])
})
