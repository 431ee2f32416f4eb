import test from 'ava'
import { run } from '../support/run.js'

test('the common commands of the help have lab, swarm and service', async (t) => {
  const [, common] = (await run('bin/shoal', ['--help'])).stdout.split(/^(?:Common )?Commands:$/m)
  t.deepEqual(common!.match(/(?<=^ {2})(lab|swarm|service)(?= {2})/gm), ['lab', 'swarm', 'service'])
})
