"""The game "Break Paxos" (docs/guide/play.md): the player is the network, and tries to make a protocol fail.

``moves`` reads moves from text, and ``game`` plays them on one of the ``stages``. ``hints`` searches for a win, and
``comparison`` repeats one on the intact protocol. The ``server`` gives ``answers`` to the script in ``page/``.
"""
