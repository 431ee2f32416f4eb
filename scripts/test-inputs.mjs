// Loaded by ava in the process of each test file. For test-fast.mjs, it records the data files that each test file reads,
// and what it does that a pure test must not. The record has one JSON object a line.
import childProcess from 'node:child_process'
import fs from 'node:fs'
import Module, { syncBuiltinESMExports } from 'node:module'
import { resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import test from 'ava'
import { hashOfPath } from './hash.mjs'

const READS = [
  'access',
  'copyFile',
  'cp',
  'createReadStream',
  'exists',
  'lstat',
  'open',
  'opendir',
  'readFile',
  'readdir',
  'stat',
]
const STARTS = ['exec', 'execFile', 'fork', 'spawn']

const list = process.env.SHOAL_TEST_INPUTS
const top = process.cwd()
const shared = resolve(process.env.SHOAL_SHARED ?? '../shared')
const seen = new Set()
let file
let isRecording = false

/** Names the file that a shared process runs next. */
export function recordInputsOf(next) {
  file = next
  seen.clear()
}

const record = (entry) => fs.appendFileSync(list, `${JSON.stringify({ file, ...entry })}\n`)
const isBelow = (path, dir) => `${path}/`.startsWith(`${dir}/`)

function onRead(target, ...rest) {
  if (isRecording || !(typeof target === 'string' || target instanceof URL || Buffer.isBuffer(target))) return
  const base = resolve(target instanceof URL ? fileURLToPath(target) : String(target))
  const path = rest.some((options) => options?.recursive) ? `${base}/**` : base
  if (seen.has(path) || !(isBelow(base, top) || isBelow(base, shared))) return
  if (['node_modules', 'build/fast'].some((dir) => isBelow(base, `${top}/${dir}`))) return
  seen.add(path)
  isRecording = true
  // The hash is taken now, so that a change during the run counts as a change.
  record(isBelow(base, `${top}/build`) ? { violation: `reads ${base}` } : { path, hash: hashOfPath(path) })
  isRecording = false
}

function observe(module, names, listener) {
  for (const name of names.flatMap((name) => [name, `${name}Sync`])) {
    if (!module[name]) continue
    module[name] = new Proxy(module[name], {
      apply(original, self, args) {
        listener(...args)
        return Reflect.apply(original, self, args)
      },
    })
  }
}

if (list) {
  recordInputsOf(fileURLToPath(test.meta.file))
  observe(fs, READS, onRead)
  observe(fs.promises, READS, onRead)
  const onStart = (program) => record({ violation: `starts ${program}` })
  observe(childProcess, STARTS, onStart)
  // promisify(execFile) passes only here.
  observe(childProcess.ChildProcess.prototype, ['spawn'], (options) => onStart(options.file))
  observe(
    Module.prototype,
    ['require'],
    (id) => id.endsWith('/shoal.node') && record({ violation: 'loads shoal.node' }),
  )
  syncBuiltinESMExports()
}
