title: Lock the managers' keys

task: |
  A manager's disk has all secrets of the swarm, and the key that decrypts them.
  With autolock that key is encrypted too, so a stolen disk is useless. The price:
  after each restart, a manager is locked until somebody gives it the unlock key.

  1. Turn autolock on, and keep the unlock key.
  2. Reboot m3: "shoal lab kill m3", then "shoal lab start m3".
     What does "shoal node ls" say on m3, and on the other managers?
  3. Run the check now, while m3 is locked. It remembers this step.
  4. Unlock m3, and leave autolock on.

  "shoal lab exec HOST COMMAND" runs a command on a host.

  Commands: shoal swarm update, shoal swarm unlock-key, shoal swarm unlock
  Manual:   docs/manual/security.md, "Autolock"

lab:
  hosts:
    m: { count: 3 }

checks:
  - goal: Autolock is on
    swarm: { original: true, autolock: true }
  - goal: m3 was locked after a restart
    remember: true
    hosts: { m3: locked }
    hint: Run the check before you unlock m3. If you have, reboot it again.
  - goal: All three managers are unlocked and reachable
    nodes:
      m1: { role: manager }
      m2: { role: manager }
      m3: { role: manager }

solution: |
  shoal swarm update --autolock=true
  KEY=$(shoal swarm unlock-key --quiet)
  shoal lab kill m3
  shoal lab start m3
  shoal lab exercise --check
  echo "$KEY" | shoal lab exec m3 shoal swarm unlock
