"""Measures Stator as the SDKs use it, beside etcd, PostgreSQL and an older build.

`scripts/compare.sh --sdks` runs this package, and `scripts/paired.py` uses its lower half.

- `table`: the targets, and the output. `experiments` and `shop`: what is measured for them.
- `builds`: two builds in turns. `stator`, `etcd`, `postgres` and `shop_sql`: the databases.
- `bench`: one measurement. `processes`: servers and their CPU time.
"""
