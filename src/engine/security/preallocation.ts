// Takes the system calls that allocate disk space without writing it out of a seccomp profile. Pure.
import type { OciSeccomp, SeccompRule } from '../../runtime/index.js'

const EPERM = 1
/** What file systems without fallocate(2) return, so that programs write the space instead. */
const EOPNOTSUPP = 95
/**
 * The ioctls 'X' 32 to 63, of any size. FS_IOC_RESVSP and FS_IOC_ZERO_RANGE are fallocate(2) on every file system, and
 * FS_IOC_FSSETXATTR can make XFS allocate gigabytes for each byte.
 */
const IOCTL_MASK = 0xffe0
const IOCTL_VALUE = 0x5820

const maskedRequest = (mask: number, value: number): SeccompRule['args'] => [
  { index: 1, value: mask, valueTwo: value, op: 'SCMP_CMP_MASKED_EQ' },
]

/** Seccomp has no masked "not equal". A request is another one if it differs in any bit, so each bit has a rule. */
const OTHER_IOCTLS = Array.from({ length: 16 }, (_, position) => 2 ** position)
  .filter((bit) => bit & IOCTL_MASK)
  .map((bit) => maskedRequest(bit, ~IOCTL_VALUE & bit))

/** Returns the profile with `fallocate` unsupported, and with its ioctls refused. Null stands for no profile. */
export function withoutPreallocation(profile: Partial<OciSeccomp> | null): object {
  const { defaultAction = 'SCMP_ACT_ALLOW', syscalls = [] } = profile ?? {}
  const kept = syscalls.flatMap((rule): SeccompRule[] => {
    const allowsIoctl = rule.action === 'SCMP_ACT_ALLOW' && !rule.args?.length && rule.names?.includes('ioctl')
    const names = rule.names?.filter((name) => name !== 'fallocate' && !(allowsIoctl && name === 'ioctl'))
    const ioctls = allowsIoctl ? OTHER_IOCTLS.map((args) => ({ ...rule, names: ['ioctl'], args })) : []
    return [...(names?.length === 0 ? [] : [{ ...rule, names }]), ...ioctls]
  })
  const action = 'SCMP_ACT_ERRNO'
  const added: SeccompRule[] = [{ names: ['fallocate'], action, errnoRet: EOPNOTSUPP }]
  if (defaultAction === 'SCMP_ACT_ALLOW')
    added.push({ names: ['ioctl'], action, errnoRet: EPERM, args: maskedRequest(IOCTL_MASK, IOCTL_VALUE) })
  return { ...profile, defaultAction, syscalls: [...kept, ...added] }
}
