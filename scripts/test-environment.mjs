// Loaded by ava in the process of each test file. The command behaves differently in a CI job, so the commands that tests
// run get the variable CI only from their test. SHOAL_TEST_CI tells a test that it runs in CI.
if (process.env.CI) process.env.SHOAL_TEST_CI = process.env.CI
delete process.env.CI
