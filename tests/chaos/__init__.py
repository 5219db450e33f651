"""Combine faults on Hyperledger Fabric, and check that each task still ends correctly: `make chaos`.

Three companies each run an orderer, a peer, the contract, a store and a job, as separate processes.

    schedule.py    draws a task and its faults from a seed
    companies.py   sets up the network; processes.py, disk.py and firewall.py are its parts
    faults.py      causes and heals one fault
    job.py         is one company's training program
    history.py     runs one schedule
    oracle.py      checks the outcome
    recovery.py    measures how long single faults delay a task
"""
