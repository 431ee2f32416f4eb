// Runs clang-tidy on the C and C++ sources that native/clang-tidy-exempt.txt does not list.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, globSync, readFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'

const C_FLAGS = ['-std=gnu11', '-D_GNU_SOURCE', '-iquote', 'native/runtime']
const CXX_FLAGS = [
  '-std=c++20',
  '-DNAPI_VERSION=9',
  '-isystem',
  'node_modules/node-addon-api',
  '-isystem',
  'node_modules/node-api-headers/include',
]

const exempt = readFileSync('native/clang-tidy-exempt.txt', 'utf8')
  .split('\n')
  .filter((line) => line !== '' && !line.startsWith('#'))
  .map((line) => `native/${line}`)
const deleted = exempt.filter((file) => !existsSync(file))
if (deleted.length > 0) {
  console.error(`remove from native/clang-tidy-exempt.txt, since they no longer exist: ${deleted.join(' ')}`)
  process.exit(1)
}
const queue = globSync('native/**/*.{c,cc}')
  .sort()
  .filter((file) => !exempt.includes(file))
await Promise.all(Array.from({ length: availableParallelism() }, checkQueuedFiles))

async function checkQueuedFiles() {
  for (let file = queue.shift(); file; file = queue.shift()) {
    const flags = file.endsWith('.cc') ? CXX_FLAGS : C_FLAGS
    const child = spawn('clang-tidy', ['--quiet', file, '--', ...flags], { stdio: 'inherit' })
    const [status] = await once(child, 'exit').catch((error) => {
      console.error(`failed to run clang-tidy (apt-get install clang-tidy): ${error.message}`)
      process.exit(1)
    })
    if (status !== 0) process.exitCode = 1
  }
}
