import test from 'ava'
import { checkPathStyle, parseTargetUrl } from '../../../src/manager/backups/targets.js'

test("a URL with the bucket in a provider's host name is refused with the right form", (t) => {
  for (const endpoint of [
    's3.fr-par.scw.cloud',
    'fra1.digitaloceanspaces.com',
    's3.amazonaws.com',
    's3.eu-central-1.amazonaws.com',
    's3.eu-central-003.backblazeb2.com',
    'fsn1.your-objectstorage.com',
  ]) {
    const right = `s3:https://${endpoint}/my.bucket`
    const endsWith = (form: string) => ({ message: (text: string) => text.endsWith(`use ${form}`) })
    t.throws(() => checkPathStyle(`s3:https://my.bucket.${endpoint}/shop`), endsWith(`${right}/shop`))
    t.throws(() => parseTargetUrl(`s3:https://my.bucket.${endpoint}/`), endsWith(right))
    t.throws(() => parseTargetUrl(`https://my.bucket.${endpoint}`), endsWith(right))
    t.notThrows(() => checkPathStyle(parseTargetUrl(right)))
  }
  for (const host of ['backups.s3.example.com', 'bucket.vpce-1.s3.us-east-1.vpce.amazonaws.com'])
    t.notThrows(() => checkPathStyle(`s3:https://${host}/b`))
})
