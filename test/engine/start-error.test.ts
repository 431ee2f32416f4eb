import test from 'ava'
import { internal } from '../../src/common/index.js'
import { execError, startError } from '../../src/engine/process/start-error.js'

for (const [command, errno, expected] of [
  ['redis-server --requirepass hunter2', 'ENOENT', '"redis-server ...": executable file not found in $PATH'],
  ['curl -u a:hunter2 http://db/', 'ENOENT', '"curl ...": executable file not found in $PATH'],
  ['/bin/app\n--key hunter2', 'ENOTDIR', 'stat /bin/app\n...: not a directory'],
  ['KEY=hunter2', 'ENOENT', '"KEY=..."'],
  ['app hunter2', 'ENAMETOOLONG', '"app ...": ENAMETOOLONG'],
] as const)
  test(`the error for ${JSON.stringify(command)} names the program without its arguments`, (t) => {
    const caught = internal('nativeFailure', '', { stage: 'exec', errno, path: command, detail: `exec ${command}` })
    for (const { message } of [startError(caught, command), execError(caught, command)]) {
      t.true(message.includes(expected), message)
      t.notRegex(message, /hunter2/)
    }
  })
